//! The `Websites` service of `api/proto/websites.proto`.

use api_admin::authenticated_caller;
use api_admin::proto::websites_server::Websites;
use api_admin::proto::{BucketWebsite, PublishWebsiteRequest, WebsiteHost};
use api_s3::port::BucketName;
use futures_util::FutureExt;
use node_cluster::settings::managed::LoadedConfig;
use node_common::audit;
use node_identity::grants::names::access_documents;
use node_storage::objects::default_key_name;
use raft::View;
use raft_machine::{Fault, queries};
use raft_types::records::DocumentKind;
use raft_types::website::AssignHost;
use raft_types::{BucketId, Command, Feature};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::require;
use crate::handlers::history::shared::{as_owner, gateway_failed};

const MAX_HOSTS: usize = 1_000;
const KEPT_ACCESS: &str = "access stays as it is, because the bucket may have been a website before an \
                           undelete or restore; to let everyone read all objects, add --public";
const DEFAULT_KEY: &str = "visitors cannot read objects under the bucket's default KMS key; remove the \
                           default and upload the pages again, or upload them with `--sse AES256`";

#[tonic::async_trait]
impl Websites for Administrator {
    async fn publish_website(
        &self,
        request: Request<PublishWebsiteRequest>,
    ) -> Result<Response<BucketWebsite>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let request = request.into_inner();
        let bucket = BucketName::new(&request.bucket).map_err(|error| Error::Invalid(error.to_string()))?;
        let (_, id, record) = service.tenants_bucket(&request.bucket).await?;
        let caller = as_owner(&record);
        let view = service.metadata.view(service.metadata.barrier()).await;
        let view = view.map_err(gateway_failed)?;
        let gateway = &service.gateway;
        if request.unpublish {
            let change = gateway.unpublish(view, &caller, &bucket);
            change.boxed().await.map_err(gateway_failed)?;
        } else {
            let error = request.error.as_deref();
            let make_public = request.make_public.then_some(true);
            let change = gateway.publish(view, &caller, &bucket, &request.index, error, make_public);
            let kept_access = change.boxed().await.map_err(gateway_failed)?;
            node_cluster::warnings::add(kept_access.then(|| KEPT_ACCESS.to_owned()));
        }
        audit!(INFO, "admin.website", %admin, %bucket, published = !request.unpublish, "admin changed a website");
        let config = service.config.clone();
        let described = service.query(move |tables| Ok(describe(tables, &config, id)?));
        let (website, warnings) = described.await?;
        node_cluster::warnings::add(warnings);
        Ok(Response::new(website))
    }

    async fn assign_website_host(
        &self,
        request: Request<WebsiteHost>,
    ) -> Result<Response<WebsiteHost>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let request = request.into_inner();
        let bucket = match &request.bucket {
            Some(name) => Some(service.tenants_bucket(name).await?.1),
            None => None,
        };
        let host = request.host.to_ascii_lowercase();
        let domain = service.config.lock().node.website.domain.clone();
        let domain = domain.map(|domain| domain.to_ascii_lowercase());
        let command = service.query(move |tables| assignment(tables, host, bucket, domain.as_deref()));
        service.change_bucket(command.await?).await?;
        audit!(INFO, "admin.website_host", %admin, host = %request.host, bucket = request.bucket.as_deref(), "admin assigned or freed a host name");
        Ok(Response::new(request))
    }
}

fn assignment(
    tables: &View,
    host: String,
    bucket: Option<BucketId>,
    domain: Option<&str>,
) -> Result<Command, Error> {
    require(tables, Feature::Websites)?;
    if !node_config::is_host_name(&host) {
        let rule = "give a host name such as www.example.com, without scheme, port or `*`";
        return Err(Error::Invalid(rule.to_owned()));
    }
    if let Some(label) = domain.and_then(|domain| host.strip_suffix(domain)?.strip_suffix('.'))
        && let Ok(name) = label.parse::<raft_types::BucketName>()
        && let Some((named, _)) = queries::bucket_by_name(tables, &name)?
        && bucket.is_some_and(|bucket| bucket != named)
    {
        let problem = format!("{host} is the address of bucket {name}; choose another host");
        return Err(Error::Refused(problem));
    }
    let hosts = queries::website_hosts(tables)?;
    let holder = hosts.iter().find(|(known, _)| *known == host);
    let problem = match (holder, bucket) {
        (None, None) => format!("{host} is not assigned"),
        (Some((_, old)), Some(new)) if *old != new => format!("{host} has another bucket; remove it first"),
        (None, _) if hosts.len() >= MAX_HOSTS => format!("there are {MAX_HOSTS} hosts; remove one first"),
        _ => return Ok(Command::AssignHost(Box::new(AssignHost { host, bucket }))),
    };
    Err(Error::Refused(problem))
}

/// A bucket's website with its addresses, and warnings about what visitors will not get.
pub fn describe(
    tables: &View,
    config: &LoadedConfig,
    id: BucketId,
) -> Result<(BucketWebsite, Vec<String>), Fault> {
    let mut warnings = Vec::new();
    let mut website = BucketWebsite::default();
    if let Some(record) = queries::bucket(tables, id)? {
        let mut hosts = queries::website_hosts(tables)?;
        hosts.retain(|(_, bucket)| *bucket == id);
        website.hosts = hosts.into_iter().map(|(host, _)| host).collect();
        website.bucket = record.name.to_string();
        website.is_configured = queries::document(tables, id, DocumentKind::Website)?.is_some();
        website.has_public_grant = access_documents(tables, id, &record)?.is_public();
        if let Some((host, url)) = address(config, &website.bucket) {
            if queries::website_host(tables, host.to_ascii_lowercase())?.is_none_or(|holder| holder == id) {
                website.url = Some(url);
            } else if website.is_configured {
                warnings.push(format!("{host} serves another bucket; an admin can free it, or assign another host, with `holdfast admin buckets website host`"));
            }
        }
        if website.is_configured && default_key_name(tables, id)?.is_some() {
            warnings.push(DEFAULT_KEY.to_owned());
        }
    }
    Ok((website, warnings))
}

/// The bucket's host name under the website domain, and its URL.
fn address(config: &LoadedConfig, bucket: &str) -> Option<(String, String)> {
    let config = config.lock();
    let scheme = config.node.server.tls.as_ref().map_or("http", |_| "https");
    let domain = config.node.website.domain.as_ref()?;
    let port = config.node.website.listen_addr.as_ref()?.port;
    let host = format!("{bucket}.{domain}");
    let url = format!("{scheme}://{host}:{port}/");
    Some((host, url))
}
