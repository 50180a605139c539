//! A directory with certificates, a server of the test's own, and runs against it.

use crate::common::{eventually, joined, run, tribunal};
use hosts::ports::{Claim, claim_any};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs,
    net::TcpStream,
    os::unix::fs::PermissionsExt,
    process::{Child, Command},
    time::Duration,
};
use tempfile::TempDir;

/// With characters that are special to YAML, shells and SQL.
pub(crate) const PASSWORD: &str = "#hunter2: 'a\" $b";
/// What would remain of it under any quoting.
const SECRET: &str = "hunter2";
/// The output of the server's script, which is printed if the test fails.
const SERVER_LOG: &str = "server-output.log";

pub(crate) struct Site {
    directory: TempDir,
    /// `$PORT` and `$PORT2` in scripts.
    pub(crate) ports: [u16; 2],
    /// A server binds its port only after seconds, in which no other test may take it.
    _claims: [Claim; 2],
    server: Option<Child>,
}

impl Site {
    /// `None` if `program` is not installed.
    pub(crate) fn new(program: &str) -> Option<Site> {
        let claims = [(); 2].map(|()| claim_any().unwrap());
        let ports = claims.each_ref().map(|claim| claim.port);
        let site = Site { directory: tempfile::tempdir().unwrap(), ports, _claims: claims, server: None };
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
        let log = fs::File::create(self.directory.path().join(SERVER_LOG)).unwrap();
        let server = self.command(script).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
        let (server, port) = (self.server.insert(server), self.ports[0]);
        eventually(script, Duration::from_secs(60), || {
            let is_listening = TcpStream::connect(("127.0.0.1", port)).is_ok();
            assert!(is_listening || server.try_wait().unwrap().is_none(), "the server has ended: {script}");
            is_listening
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
            if let Ok(None) = server.try_wait() {
                let _ = kill_process(Pid::from_child(server), Signal::TERM);
                let _ = server.wait();
            }
            if std::thread::panicking() {
                let log = fs::read(self.directory.path().join(SERVER_LOG)).unwrap_or_default();
                eprintln!("The server's output:\n{}", String::from_utf8_lossy(&log));
            }
        }
    }
}
