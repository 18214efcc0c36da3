//! The image's entry point, with its paths below a temporary folder.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

/// Returns holdfast's arguments and the script's messages. The file `DIR.mounted` stands for a mount at `DIR`.
fn start(files: &str, proxy_host: &str, arguments: &str) -> (String, String) {
    let folder = TempDir::new().unwrap();
    for file in files.split_whitespace() {
        let path = folder.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "").unwrap();
    }
    fs::create_dir_all(folder.path().join("proc/self")).unwrap();
    fs::write(folder.path().join("proc/self/mounts"), files).unwrap();
    let root = folder.path().canonicalize().unwrap().display().to_string();
    let below_root = |text: &str| text.replace(" /", &format!(" {root}/"));
    let script = below_root(include_str!("../../../deploy/container/entrypoint"))
        .replace("exec holdfast", "exec echo");
    let script = format!("mountpoint() {{ [ -e \"$2.mounted\" ]; }}\n{script}");
    let output = Command::new("sh")
        .args(["-c", &script, "entrypoint"])
        .args(below_root(arguments).split_whitespace())
        .env("S3PROXY_HOST", proxy_host)
        .output()
        .unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().replace(&root, "");
    (text(&output.stdout), text(&output.stderr))
}

#[track_caller]
fn assert_start((command, messages): (String, String), expected: &str, message: &str) {
    assert_eq!(command, expected, "{messages}");
    assert!(messages.contains(message), "{command}: {messages}");
    assert_eq!(messages.is_empty(), message.is_empty(), "{command}: {messages}");
}

#[test]
fn files_and_volumes_are_used_or_named() {
    let default = "serve --address :9000 /var/lib/holdfast";
    let data = "serve --address :9000 /data";
    for (files, command, message) in [
        ("", default, ""),
        (
            "etc/holdfast/config.yaml var/lib/holdfast.mounted",
            "serve --config /etc/holdfast/config.yaml",
            "",
        ),
        (
            "etc/holdfast/config.yaml data/STANDALONE",
            "serve --config /etc/holdfast/config.yaml",
            "volume /data",
        ),
        (
            "etc/holdfast/config.yaml etc/holdfast/holdfast.yaml",
            "serve --config /etc/holdfast/holdfast.yaml",
            "config.yaml is ignored",
        ),
        (
            "etc/holdfast/config.yaml var/lib/holdfast/STANDALONE",
            default,
            "config.yaml is ignored",
        ),
        ("data.mounted data/lost+found", data, ""),
        ("data.mounted data/.minio.sys data/bucket", data, ""),
        (
            "data/STANDALONE var/lib/holdfast.mounted",
            data,
            "volume /var/lib/holdfast",
        ),
        ("data.mounted data/objects/.holdfast", data, ""),
        ("root/.minio/certs.mounted", default, ".minio is ignored"),
        ("data.mounted data/other", default, "volume /data"),
        ("data.mounted var/lib/holdfast.mounted", default, "volume /data"),
        ("data.mounted var/lib/holdfast/metadata", default, "volume /data"),
        (
            "data/STANDALONE var/lib/holdfast/STANDALONE",
            default,
            "volume /data",
        ),
    ] {
        assert_start(start(files, "", ""), command, message);
    }
}

#[test]
fn only_the_images_own_file_precedes_the_proxy() {
    for (files, command, message) in [
        ("", "serve --no-tls", "plain HTTP"),
        ("etc/s3proxy/certs", "serve", ""),
        (
            "etc/holdfast/config.yaml",
            "serve --no-tls",
            "config.yaml is ignored",
        ),
        (
            "etc/holdfast/holdfast.yaml",
            "serve --config /etc/holdfast/holdfast.yaml",
            "S3PROXY_HOST",
        ),
    ] {
        assert_start(start(files, "provider", ""), command, message);
    }
}

#[test]
fn minios_arguments_are_translated() {
    let usual = "serve /data --address :9000";
    for (arguments, command, message) in [
        ("version", "version", ""),
        (
            "serve /other --address :1",
            "serve /other --address :1",
            "volume /data",
        ),
        ("serve --address :1 /a", "serve --address :1 /a", "volume /data"),
        ("serve --address=:1 /a", "serve --address=:1 /a", "volume /data"),
        ("server /data --console-address :9001", usual, "/ui/ on port 9000"),
        ("minio server --address=:1 /data", "serve /data --address :1", ""),
        ("server --quiet /data", usual, "--quiet is ignored"),
        ("server --certs-dir /certs /data", usual, "plain HTTP"),
        ("server", "", "one directory"),
        ("server /data1 /data2", "", "one directory"),
        ("server /data{1...4}", "", "one directory"),
        ("server http://minio.invalid/data", "", "one directory"),
    ] {
        assert_start(start("data.mounted", "", arguments), command, message);
    }
}

#[test]
fn a_folder_listens_on_every_interface_unless_it_has_an_address() {
    for arguments in [
        "/data",
        "-- /data",
        "/data --metrics-address :9300",
        "--metrics-address :9300 /data",
        "--metrics-address=:9300 /data",
    ] {
        let started = start("data.mounted", "", &format!("serve {arguments}"));
        assert_start(started, &format!("serve --address :9000 {arguments}"), "");
    }
    let given = "serve --metrics-address :9300 /data --address :1";
    assert_start(start("data.mounted", "", given), given, "");
}
