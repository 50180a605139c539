//! The usual shapes of Compose files for development run as `init compose` reads them.

use super::*;
use std::net::TcpListener;

/// Its healthcheck passes only in the image's own shell, and only in a container that serves.
const DOCKERFILE: &str = r#"
COPY service.py /
EXPOSE 8000
SHELL ["python3", "-c"]
HEALTHCHECK CMD import socket; socket.create_connection(("127.0.0.1", 8000))
"#;

/// Writes `test.yaml` with the cluster and the roles that `init compose` chooses, and returns what that prints.
fn init(project: &Project, path: &str) -> String {
    let printed = expect(project.command("init compose").env("PATH", path), 0);
    let chosen: serde_json::Value = serde_yaml::from_str(&project.read("tribunal.yaml")).unwrap();
    project.write_test(&chosen["cluster"].to_string(), &chosen["system"]["roles"].to_string(), "");
    printed
}

#[test]
fn a_stack_for_development_runs_without_an_edit() {
    let Some((path, project)) = with_newest_client() else { return };
    let (name, users_server) = (&project.name, TcpListener::bind("127.0.0.1:0").unwrap());
    project.write("Dockerfile", &format!("FROM {name}{DOCKERFILE}"));
    docker(&format!("build --quiet --tag {name}-app {}", project.path().display()));
    let port = users_server.local_addr().unwrap().port();
    project.write(".env", &format!("COMPOSE_PROJECT_NAME={name}\nPORT={port}\n"));
    project.write("compose.yaml", include_str!("development.yaml"));
    let printed = init(&project, &path);
    assert!(printed.contains("the service npm is not a node"), "{printed}");
    let report = expect(project.command("run test.yaml").env("PATH", &path), 0);
    for warning in [
        "store does not listen on its port 5678, so 8000 is used",
        "search does not listen on its port 5678, so no port is awaited",
        "`pull_policy: always` is not applied",
        "(exit code 1), and was restarted as its policy says",
    ] {
        assert!(report.contains(warning), "{warning}: {report}");
    }
    users_server.set_nonblocking(true).unwrap();
    assert!(users_server.accept().is_err(), "a redirect has reached the user's own port");
}

mod nightly {
    use super::*;

    #[test]
    fn a_role_need_not_listen_on_a_port_that_it_has_inherited() {
        let Some(project) = Project::new() else { return };
        project.write("Dockerfile", &format!("FROM {}{DOCKERFILE}", project.name));
        project.with_services(
            "store: {build: ., command: python3 /service.py store}, \
             css: {build: ., command: [python3, -c, 'import time; time.sleep(600)']}",
            "css: {}",
        );
        assert!(project.expect("run test.yaml", 0).contains("css does not listen on its port 8000"));
    }

    #[test]
    fn a_role_that_finishes_is_told_where_it_belongs() {
        let Some(project) = Project::new() else { return };
        let services = format!("store: {{{STORE}}}, job: {{image: '${{NAME}}', command: python3 -c pass}}");
        project.with_services(&services, "job: {ports: []}");
        assert!(project.expect("run test.yaml", 255).contains("`cluster.set-up`"));
    }

    #[test]
    fn django_accepts_the_login_of_a_client_with_its_development_settings() {
        const PACKAGES: &str = "/usr/lib/python3/dist-packages";
        let has_django = fs::metadata(format!("{PACKAGES}/django")).map(drop);
        let has_django = can("Django", has_django.map_err(|_| "install python3-django".to_owned()));
        let Some(project) = has_django.then(Project::new).flatten() else { return };
        let example = |file| fs::read_to_string(format!("{ROOT}/examples/django/{file}")).unwrap();
        ["counters.py", "login.html"].into_iter().for_each(|file| project.write(file, &example(file)));
        project.write(
            "compose.yaml",
            &format!(
                "services: {{web: {{image: '${{NAME}}', ports: ['8001:8000'], volumes: ['.:/app', '{PACKAGES}:{PACKAGES}:ro'], \
                 environment: {{DB: /tmp/db, PASSWORD: Quartz-99, BUG: none}}, working_dir: /app, \
                 command: [sh, -c, 'python3 counters.py setup && python3 counters.py runserver --noreload 0.0.0.0:8000']}}}}"
            ),
        );
        let mut test: serde_json::Value = serde_yaml::from_str(&example("test.yaml")).unwrap();
        test["cluster"] = serde_json::json!({"on": "docker", "compose": "compose.yaml", "host-ports": false});
        test["nemesis"] = "none".into();
        let system = test["system"].as_object_mut().unwrap();
        system.retain(|key, _| !["settings", "start", "before", "env"].contains(&key.as_str()));
        system.insert("roles".to_owned(), serde_json::json!({"web": {"ready": {"get": "/login/"}}}));
        project.write("test.yaml", &test.to_string());
        expect(project.command("run test.yaml").env("PASSWORD", "Quartz-99"), 0);
    }
}
