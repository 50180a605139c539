//! Copies of small projects.

use super::*;

/// The copy of a test that runs in `project`. `ROOT` in any text stands for the directory that has all files.
fn copy(test: &str, files: &[(&str, &str)]) -> (PortableTest, BTreeMap<String, String>) {
    let (original, target) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let root = original.path().to_str().unwrap();
    let project = Project { working_directory: original.path().join("project"), ..Project::default() };
    fs::create_dir(&project.working_directory).unwrap();
    for (name, text) in files {
        let path = project.working_directory.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text.replace("ROOT", root)).unwrap();
        if name.contains("bin/") {
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
    }
    let copy = PortableTest::of(&test.replace("ROOT", root), &project).unwrap();
    copy.write(target.path()).unwrap();
    let read = |name: &str| fs::read_to_string(copy.working_directory(target.path()).join(name)).unwrap();
    let texts = BTreeMap::from_iter(copy.files().map(|name| (name.clone(), read(&name))));
    assert!(
        texts.values().chain([&read(TEST_FILE)]).all(|text| !text.contains(root)),
        "{}{texts:?}",
        copy.test
    );
    (copy, texts)
}

fn names(texts: &BTreeMap<String, String>) -> String {
    Vec::from_iter(texts.keys().cloned()).join(" ")
}

fn omitted(copy: &PortableTest) -> String {
    Vec::from_iter(copy.omitted().map(|(name, why)| format!("{name}: {why:?}"))).join(", ")
}

#[test]
fn imports_are_followed_and_nothing_else_is_taken() {
    let (copy, texts) = copy(
        "working-directory: ROOT/project\ndoc: see other.py\n\
         system: {start: [sh, ROOT/project/run.sh], client: [node, client.js], grpc: {proto: api/kv.proto}}",
        &[
            ("run.sh", "# unlike other.py\n. \"$(dirname \"$0\")/common.sh\"\nexec uvicorn app:app"),
            ("common.sh", ""),
            (
                "app.py",
                "sys.path.append('ROOT/project/lib')\nimport os, codec\nfrom db import (\n log,\n)\nopen('users.json')",
            ),
            ("lib/codec.py", ""),
            ("lib/unused.py", ""),
            ("db/log.py", "from .pages import Page"),
            ("db/pages.py", ""),
            ("client.js", "require('../common/wire')"),
            ("../common/wire.js", ""),
            ("api/kv.proto", "import \"types.proto\";"),
            ("api/types.proto", ""),
            ("other.py", ""),
            ("users.json", "[{}]"),
        ],
    );
    assert_eq!(
        names(&texts),
        "../common/wire.js api/kv.proto api/types.proto app.py client.js common.sh db/log.py db/pages.py lib/codec.py run.sh"
    );
    assert_eq!(omitted(&copy), "users.json: Data");
}

#[test]
fn installed_programs_are_looked_for_on_the_path() {
    let (copy, texts) = copy(
        "system: {path: ROOT/release/bin, start: [ROOT/venv/bin/python, ROOT/tests/a.py, /bin/sh], env: {PYTHONPATH: ROOT/site}}",
        &[
            ("../release/bin/server", "\0"),
            ("../venv/pyvenv.cfg", ""),
            ("../venv/bin/python", "\0"),
            ("../site/engine-1.dist-info/RECORD", ""),
            ("../site/engine.py", ""),
            ("../tests/a.py", "import engine"),
        ],
    );
    assert_eq!(copy.test, "system: {start: [python, ./a.py, /bin/sh], env: {PYTHONPATH: ./external/site}}\n");
    assert_eq!(names(&texts), "a.py");
    assert_eq!(omitted(&copy), "external/bin: ProgramDirectory, external/site: External, python: Program");
}

#[test]
fn a_compose_project_is_copied_without_its_secrets_and_data() {
    let compose = "services:\n  db: {environment: {POSTGRES_PASSWORD: shop}, volumes: ['./init:/init', './data:/data']}\n  \
                   api: {build: ., env_file: .env, command: [python, /app/shop.py, tls.pem]}";
    let (copy, texts) = copy(
        "cluster: {on: docker, compose: compose.yaml}\n\
         system: {headers: {A: Bearer k3y-0f-mine, B: '{{ env.TENANT }}'}, session: {keep: {token: body.token_v2}}}",
        &[
            ("compose.yaml", compose),
            ("compose.override.yaml", ""),
            ("Dockerfile", "COPY . /app"),
            (
                "shop.py",
                "connect('postgres://shop:shop@db', password=given)\nallow('k3y-0f-mine', 'secret: ', 'x')",
            ),
            ("tls.pem", "-----BEGIN PRIVATE KEY-----"),
            (
                ".env",
                "MAIL_KEY=abc\nexport HOST='db' # ours\nURL=postgres://shop:shop@db:5432\nSALT=unheard\nIP=10.1.2.3",
            ),
            ("init/schema.sql", ""),
            ("data/orders.json", ""),
            ("notes.py", ""),
        ],
    );
    assert_eq!(names(&texts), ".env Dockerfile compose.override.yaml compose.yaml init/schema.sql shop.py");
    assert_eq!(omitted(&copy), "data: Data, tls.pem: Secret");
    assert_eq!(
        texts[".env"],
        "MAIL_KEY=redacted3\nHOST=db\nURL=postgres://shop:redacted2@db:5432\nSALT=${SALT}\nIP=${IP}\n"
    );
    assert_eq!(Vec::from_iter(copy.variables.keys()), ["IP", "SALT", "TENANT"]);
    assert_eq!(
        texts["shop.py"],
        "connect('postgres://shop:redacted2@db', password=given)\nallow('redacted1', 'secret: ', 'x')"
    );
    assert!(texts["compose.yaml"].contains("PASSWORD: redacted2}"));
    assert!(copy.test.contains("Bearer redacted1") && copy.test.contains("body.token_v2"), "{}", copy.test);
}

#[test]
fn what_stays_behind_is_repeated_neither_in_files_nor_in_messages() {
    let (copy, texts) = copy(
        "system: {start: [python3, a.py, --password-file, pw.txt]}",
        &[
            ("a.py", "use('from-d0tenv', 'old.sql', 'people.yaml')"),
            (".env", "MAIL_KEY=from-d0tenv"),
            ("pw.txt", "from-f1le\n"),
            ("old.sql", "-- MySQL dump\nINSERT INTO people VALUES (1);"),
            ("people.yaml", "- {id: 1}"),
        ],
    );
    assert_eq!(omitted(&copy), "old.sql: Data, people.yaml: Data, pw.txt: Secret");
    assert!(texts["a.py"].starts_with("use('redacted1'"));
    assert_eq!(copy.translate("denied: from-d0tenv from-f1le"), "denied: redacted1 redacted2");
}

#[test]
fn a_copy_survives_a_change_of_directory_and_has_its_migrations_and_a_key_of_the_same_form() {
    let (copy, texts) = copy(
        "system: {start: [sh, -c, 'cd / && python3 ROOT/project/a.py ROOT/project/schema']}",
        &[
            ("a.py", &format!("SECRET = '{}'", "ab".repeat(16))),
            ("schema/1.sql", ""),
            ("schema/rows.csv", ""),
        ],
    );
    assert!(copy.test.contains("python3 {{ env.PWD }}/a.py") && copy.variables.is_empty(), "{}", copy.test);
    assert_eq!([names(&texts), omitted(&copy)], ["a.py schema/1.sql", "schema: Data"]);
    assert_eq!(texts["a.py"], format!("SECRET = '{:032}'", 1));
}

#[test]
fn only_whole_paths_are_replaced() {
    let text = "/a/b/c --x=/a/b /a/bc /a/b.py /z/a/b {{ data }}/a/b in /a/b.";
    assert_eq!(
        replace_path(text, "/a/b".as_ref(), "X"),
        "X/c --x=X /a/bc /a/b.py /z/a/b {{ data }}/a/b in X."
    );
}

#[test]
fn a_variable_keeps_its_value_only_if_the_copy_has_its_words_anyway() {
    // Cargo sets both for a test.
    let script = ("a.py", "# For tribunal.\nos.environ['CARGO_PKG_NAME'], os.environ['CARGO_MANIFEST_DIR']");
    let (copy, _) = copy("system: {start: [python3, a.py]}", &[script]);
    assert_eq!(Vec::from_iter(copy.variables.into_values()), [None, Some("tribunal".to_owned())]);
}
