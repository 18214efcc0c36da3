//! The client's address behind trusted proxies: the PROXY protocol and `X-Forwarded-For`.

use std::io;
use std::net::{IpAddr, SocketAddr};

use http::HeaderMap;
use node_config::RequestLimits;
use ppp::{HeaderResult, v1, v2};
use tokio::io::{AsyncRead, AsyncReadExt};

/// The longest headers: version 1 by its specification, version 2 with room for extensions.
const MAX_V1: usize = 107;
const MAX_V2: usize = 4096;

/// Reads a PROXY header and not one byte more. Returns `None` for the proxy's own connections, such as health checks.
pub(super) async fn read_proxy_header(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<IpAddr>> {
    let invalid = || io::Error::new(io::ErrorKind::InvalidData, "expected a PROXY protocol header");
    let mut header = vec![0; v2::PROTOCOL_PREFIX.len()];
    stream.read_exact(&mut header).await?;
    if header == v2::PROTOCOL_PREFIX {
        let kind = stream.read_u16().await?;
        let length = stream.read_u16().await?;
        header.extend([kind, length].into_iter().flat_map(u16::to_be_bytes));
        let start = header.len();
        header.resize(
            Some(start + usize::from(length))
                .filter(|all| *all <= MAX_V2)
                .ok_or_else(invalid)?,
            0,
        );
        stream.read_exact(&mut header[start..]).await?;
    } else {
        while header.starts_with(b"PROXY ") && !header.ends_with(b"\n") && header.len() < MAX_V1 {
            header.push(stream.read_u8().await?);
        }
    }
    Ok(match HeaderResult::parse(&header) {
        HeaderResult::V1(Ok(header)) => match header.addresses {
            v1::Addresses::Tcp4(addresses) => Some(addresses.source_address.into()),
            v1::Addresses::Tcp6(addresses) => Some(addresses.source_address.to_canonical()),
            v1::Addresses::Unknown => None,
        },
        HeaderResult::V2(Ok(header)) => match (header.command, header.addresses) {
            (v2::Command::Proxy, v2::Addresses::IPv4(addresses)) => Some(addresses.source_address.into()),
            (v2::Command::Proxy, v2::Addresses::IPv6(addresses)) => {
                Some(addresses.source_address.to_canonical())
            }
            _ => None,
        },
        _ => return Err(invalid()),
    })
}

/// Follows `X-Forwarded-For` from the right for as long as the hops are trusted. A client can forge the rest.
pub(super) fn client(limits: &RequestLimits, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
    let values = headers.get_all("x-forwarded-for").iter().rev();
    let mut hops = values.flat_map(|value| value.as_bytes().rsplit(|byte| *byte == b','));
    let mut client = peer;
    while limits.trusts(client)
        && let Some(hop) = hops.next().and_then(|hop| str::from_utf8(hop.trim_ascii()).ok())
        && let Ok(address) = hop
            .parse()
            .or_else(|_| hop.parse().map(|with_port: SocketAddr| with_port.ip()))
    {
        client = address.to_canonical();
    }
    client
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn proxy_headers_are_consumed_exactly() {
        let version_two = [
            v2::PROTOCOL_PREFIX,
            &[0x21, 0x11, 0, 12, 192, 0, 2, 1, 10, 0, 0, 1, 0, 1, 0, 2],
        ]
        .concat();
        let client = Some(IpAddr::from([192, 0, 2, 1]));
        for (header, expected) in [
            (&b"PROXY TCP4 192.0.2.1 10.0.0.1 1 2\r\n"[..], client),
            (&version_two, client),
            (b"PROXY UNKNOWN\r\n", None),
        ] {
            let mut stream = &[header, b"GET"].concat()[..];
            assert_eq!(read_proxy_header(&mut stream).await.unwrap(), expected);
            assert_eq!(stream, b"GET");
        }
        read_proxy_header(&mut &b"GET / HTTP/1.1\r\n"[..])
            .await
            .unwrap_err();
    }

    #[test]
    fn forwarded_addresses_count_only_from_trusted_hops() {
        let limits = RequestLimits {
            trusted_proxies: vec!["10.0.0.0/8".parse().unwrap()],
            ..RequestLimits::default()
        };
        for (peer, forwarded, expected) in [
            ("192.0.2.1", "192.0.2.9", "192.0.2.1"),
            ("10.0.0.1", "192.0.2.9, 192.0.2.2:80, 10.0.0.2", "192.0.2.2"),
            ("10.0.0.1", "192.0.2.9, unknown", "10.0.0.1"),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("x-forwarded-for", forwarded.parse().unwrap());
            assert_eq!(
                client(&limits, peer.parse().unwrap(), &headers).to_string(),
                expected
            );
        }
    }
}
