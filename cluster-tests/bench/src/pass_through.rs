//! What pass-through adds to a provider that costs almost nothing itself.

use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use serde_json::json;

use crate::load::{Load, Outcome, Requests, Until};
use crate::presign::Presigner;
use crate::report::{Figure, Goal, Report, median};
use crate::servers::{Holdfast, free_address};
use crate::suite::{ACCESS_KEY, BUCKET, KIB_4, MIB, Plan, SECRET_KEY, SuiteError, checked, noise};

const CONNECTIONS: usize = 1_000;
/// The largest PUT that is still within 5 GiB once it is encrypted.
const HUGE_MIB: usize = 5 * 1024 - 4;

/// Starts a server that discards request bodies, and answers a GET with as many bytes as its last path segment says.
pub(crate) fn start_stub() -> io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || answer_requests(&stream));
        }
    });
    Ok(address)
}

fn answer_requests(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let (mut reader, mut writer) = (BufReader::new(stream), BufWriter::with_capacity(64 << 10, stream));
    let (mut line, mut received, mut sent) = (String::new(), 0, 0);
    while reader.read_line(&mut line)? > 0 {
        if let Some(target) = line.strip_prefix("GET ") {
            sent = target
                .split(['/', '?', ' '])
                .find_map(|segment| segment.parse().ok())
                .unwrap_or(0);
        } else if let Some(value) = line.strip_prefix("content-length:") {
            received = value.trim().parse().map_err(io::Error::other)?;
        } else if line == "\r\n" {
            io::copy(
                &mut reader.by_ref().take(std::mem::take(&mut received)),
                &mut io::sink(),
            )?;
            write!(
                writer,
                "HTTP/1.1 200 OK\r\netag: \"0\"\r\ncontent-length: {sent}\r\n\r\n"
            )?;
            io::copy(&mut io::repeat(0).take(std::mem::take(&mut sent)), &mut writer)?;
            writer.flush()?;
        }
        line.clear();
    }
    Ok(())
}

fn send(
    address: SocketAddr,
    method: &str,
    size: usize,
    clients: usize,
    until: Until,
) -> Result<Outcome, SuiteError> {
    let target = Presigner::new(ACCESS_KEY, SECRET_KEY, &address.to_string()).target(
        method,
        &format!("/{BUCKET}/{size}"),
        &[],
    );
    let length = if method == "PUT" { size } else { 0 };
    let head = format!("{method} {target} HTTP/1.1\r\nHost: {address}\r\nContent-Length: {length}\r\n\r\n");
    let requests = Requests {
        heads: vec![head.into_bytes()],
        block: noise(length.min(MIB)),
        repeat: length / MIB,
    };
    checked(
        "send requests",
        Load {
            addresses: vec![address],
            clients,
            until,
            pace: None,
            tls: None,
            requests,
        }
        .run()?,
    )
}

fn start(plan: &Plan, provider: SocketAddr, extra: &str) -> Result<Holdfast, SuiteError> {
    let (address, folder) = (free_address()?, plan.disk.join("pass-through"));
    std::fs::create_dir_all(&folder)?;
    let configuration = format!(
        "server: {{listen_addr: '{address}', shutdown_delay: 0s}}\nlogging: {{level: warn}}\n\
         master_credentials: {{endpoint: 'http://{provider}', access_key: a, secret_key: b}}\n\
         users: [{{access_key: {ACCESS_KEY}, secret_key: {SECRET_KEY}, allowed_buckets: ['*']}}]\n{extra}"
    );
    let mut process = Holdfast::launch_with(&plan.holdfast, &folder, address, &configuration)?;
    process.wait_until_ready()?;
    Ok(process)
}

fn peak_mib(process: &Holdfast) -> io::Result<f64> {
    let memory =
        crate::cpu::memory(process.pid()).ok_or_else(|| io::Error::other("the process has ended"))?;
    Ok(memory.peak as f64 / MIB as f64)
}

pub(crate) fn run(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let (provider, timed) = (start_stub()?, || {
        Until::Elapsed(Duration::from_secs(plan.seconds))
    });
    let mut add = |name: &str, value, unit, goal, detail| {
        report.add(Figure {
            name: format!("pass-through, {name}"),
            value,
            unit,
            goal,
            detail,
        });
    };
    let encrypting = "pass_through: {encryption_key: 0123456789abcdef0123456789abcdef}";
    for (name, method, extra) in [
        ("GET", "GET", ""),
        ("PUT", "PUT", ""),
        ("encrypted PUT", "PUT", encrypting),
    ] {
        let proxy = start(plan, provider, extra)?;
        let outcome = send(proxy.address, method, HUGE_MIB * MIB, 1, Until::AllSent)?;
        add(
            &format!("peak memory of a 5 GiB {name}"),
            peak_mib(&proxy)?,
            "MiB",
            Goal::Under(128.0),
            json!(outcome),
        );
    }
    let (proxy, mut added) = (start(plan, provider, "")?, Vec::new());
    for _ in 0..plan.rounds {
        let (direct, passed) = (
            send(provider, "GET", KIB_4, 1, timed())?,
            send(proxy.address, "GET", KIB_4, 1, timed())?,
        );
        added.push((passed.p50_us as f64 - direct.p50_us as f64) / 1000.0);
    }
    add(
        "latency added to a 4 KiB GET",
        median(added.clone()),
        "ms",
        Goal::Under(0.5),
        json!(added),
    );
    let outcome = send(proxy.address, "GET", KIB_4, CONNECTIONS, timed())?;
    add(
        "peak memory with 1,000 busy connections",
        peak_mib(&proxy)?,
        "MiB",
        Goal::None,
        json!(outcome),
    );
    Ok(())
}
