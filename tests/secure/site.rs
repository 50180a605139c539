//! A directory with certificates, a server of the test's own, and runs against it.

use crate::common::{eventually, joined, run, tribunal};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs,
    net::{TcpListener, TcpStream},
    os::unix::fs::PermissionsExt,
    process::{Child, Command, Stdio},
    time::Duration,
};
use tempfile::TempDir;

/// With characters that are special to YAML, shells and SQL.
pub(crate) const PASSWORD: &str = "#hunter2: 'a\" $b";
/// What would remain of it under any quoting.
const SECRET: &str = "hunter2";

pub(crate) struct Site {
    directory: TempDir,
    /// `$PORT` and `$PORT2` in scripts.
    pub(crate) ports: [u16; 2],
    server: Option<Child>,
}

impl Site {
    /// `None` if `program` is not installed.
    pub(crate) fn new(program: &str) -> Option<Site> {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let ports = listeners.map(|listener| listener.local_addr().unwrap().port());
        let site = Site { directory: tempfile::tempdir().unwrap(), ports, server: None };
        fs::set_permissions(&site.directory, fs::Permissions::from_mode(0o755)).unwrap();
        fs::create_dir(site.directory.path().join("work")).unwrap();
        let [ca, _] = ["ca.pem", "other-ca.pem"].map(|name| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, name);
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
            site.write(name, &ca.pem());
            ca
        });
        let (mut params, key) =
            (CertificateParams::new(["localhost".to_owned()]).unwrap(), KeyPair::generate().unwrap());
        // etcd's gateway refuses client certificates with a common name.
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "test");
        site.write("cert.pem", &params.signed_by(&key, &ca).unwrap().pem());
        site.write("key.pem", &key.serialize_pem());
        let installed = run(&mut site.command(&format!("command -v {program}"))).0 == 0;
        crate::common::can(program, installed.then_some(()).ok_or("it is not installed".to_owned()))
            .then_some(site)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.path().join(name), text).unwrap();
    }

    fn command(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        let script = format!(
            "for bin in /usr/lib/postgresql/*/bin; do PATH=$bin:$PATH; done\nPATH=$PATH:/usr/sbin\n{script}"
        );
        command.args(["-ec", &script]).current_dir(&self.directory).env("PASSWORD", PASSWORD);
        command.envs(["PORT", "PORT2"].into_iter().zip(self.ports.map(|port| port.to_string())));
        command
    }

    /// The output of a script that must succeed.
    pub(crate) fn shell(&self, script: &str) -> String {
        let (code, stdout, stderr) = run(&mut self.command(script));
        assert_eq!(code, 0, "{script}: {stdout}{stderr}");
        stdout.trim().to_owned()
    }

    /// Starts a script that ends in the `exec` of a server on `$PORT`.
    pub(crate) fn serve(&mut self, script: &str) {
        self.server = Some(self.command(script).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
        eventually(script, Duration::from_secs(60), || {
            TcpStream::connect(("127.0.0.1", self.ports[0])).is_ok()
        });
    }

    /// Writes `t.yaml` next to the certificates, which is not the working directory of runs.
    pub(crate) fn declare(&self, system: &str) {
        self.write(
            "t.yaml",
            &format!("load: {{rate: 0, time-limit: 3s, clients: 3, op-timeout: 5s}}\nsystem: {system}"),
        );
    }

    /// Runs `tribunal`, and checks its exit code, a part of its output, and that the password appears
    /// neither there nor in the store. `$PASSWORD` in the arguments is replaced, and those at the start that have
    /// the form `NAME=VALUE` are variables.
    #[track_caller]
    pub(crate) fn expect(&self, arguments: &str, code: i32, text: &str) {
        let mut command = tribunal(&self.directory.path().join("work"));
        let words = arguments.split_whitespace().map(|word| word.replace("$PASSWORD", PASSWORD));
        command.envs(arguments.split_whitespace().map_while(|word| word.split_once('=')));
        command.args(words.skip_while(|word| word.contains('=')));
        let (actual, stdout, stderr) =
            run(command.env("TRIBUNAL_PASSWORD", PASSWORD).env("RUST_LOG", "tribunal=debug"));
        let output = stdout + &stderr;
        assert!(!output.contains(SECRET), "{arguments}: {output}");
        let output = output.lines().filter(|line| !line.contains("DEBUG")).collect::<Vec<_>>().join("\n");
        assert!(actual == code && joined(&output).contains(text), "{arguments}: exit {actual}: {output}");
        assert!(!output.contains("was not ready within"), "{arguments}: {output}");
        assert_eq!(self.shell(&format!("grep -rlF {SECRET} work || true")), "", "{arguments}");
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if let Some(server) = &mut self.server {
            let _ = kill_process(Pid::from_child(server), Signal::TERM);
            let _ = server.wait();
        }
    }
}
