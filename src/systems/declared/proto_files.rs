//! Compiles the `proto` of a test: a `.proto` file with its imports, or a descriptor set.
//!
//! Calls need only messages and services. Custom options and extensions are dropped, so a file compiles
//! without the imports that only supply those.

use super::editions;
use parking_lot::Mutex;
use prost_reflect::{
    DescriptorPool,
    prost::Message,
    prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto, FileDescriptorSet},
};
use protox::{
    Compiler, Error,
    file::{File, FileResolver, GoogleFileResolver},
};
use std::{
    fs, io,
    io::Read,
    path::{Path, PathBuf},
    sync::Arc,
};

const LARGEST_FILE: u64 = 64 << 20;

pub(super) fn compile(proto: &str, include: &[String]) -> Result<DescriptorPool, String> {
    let unreadable = |error: io::Error| format!("`proto`: cannot read {proto}: {error}");
    let file = Path::new(proto).canonicalize().map_err(unreadable)?;
    let directory = |name: &String| {
        let found = Path::new(name).canonicalize().ok().filter(|path| path.is_dir());
        found.ok_or_else(|| format!("`include`: {name} is not a directory"))
    };
    let mut include = include.iter().map(directory).collect::<Result<Vec<_>, _>>()?;
    // Imports usually count from the root of the tree that the file is in.
    include.extend(file.ancestors().skip(1).map(Path::to_owned));
    let set = FileDescriptorSet::decode(&read(&file).map_err(unreadable)?[..]).ok();
    let set = set.map_or(vec![], |set| set.file);
    if let Some(file) = set.iter().find(|file| file.syntax() == "editions") {
        return Err(format!(
            "`proto`: {} in this descriptor set uses editions; name its source file",
            file.name()
        ));
    }
    let roots: Vec<PathBuf> = match set.is_empty() {
        true => include
            .iter()
            .find_map(|root| file.strip_prefix(root).ok())
            .map(Path::to_owned)
            .into_iter()
            .collect(),
        false => set.iter().map(|file| file.name().into()).collect(),
    };
    let missing = Arc::new(Mutex::new(Vec::new()));
    let mut compiler = Compiler::with_file_resolver(Resolver { set, include, missing: missing.clone() });
    if let Err(error) = compiler.open_files(roots) {
        let missing = missing.lock().join(", ");
        let hint = match missing.is_empty() {
            true => String::new(),
            false => format!("; these imports were not found: {missing}; add their directory to `include`"),
        };
        // Only the debug form has the file and line.
        return Err(format!("`proto` does not compile: {error:?}{hint}"));
    }
    Ok(compiler.descriptor_pool())
}

/// The content of a file, which `buf` may have compressed.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    let all = |from: &mut dyn Read| {
        let mut bytes = Vec::new();
        match from.take(LARGEST_FILE + 1).read_to_end(&mut bytes)? as u64 {
            ..=LARGEST_FILE => Ok(bytes),
            _ => Err(io::Error::other(format!("it is larger than the limit of {} MiB", LARGEST_FILE >> 20))),
        }
    };
    let bytes = all(&mut fs::File::open(path)?)?;
    if bytes.starts_with(&[0x1f, 0x8b]) {
        all(&mut flate2::read::GzDecoder::new(&bytes[..]))
    } else {
        Ok(bytes)
    }
}

struct Resolver {
    set: Vec<FileDescriptorProto>,
    include: Vec<PathBuf>,
    /// The imports that were taken to be empty.
    missing: Arc<Mutex<Vec<String>>>,
}

impl FileResolver for Resolver {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        if let Ok(built_in) = GoogleFileResolver::new().open_file(name) {
            return Ok(built_in);
        }
        let on_disk = || self.include.iter().map(|root| root.join(name)).find(|path| path.is_file());
        let mut file = if let Some(file) = self.set.iter().find(|file| file.name() == name) {
            file.clone()
        } else if let Some(path) = on_disk() {
            let bytes = read(&path).map_err(Error::new)?;
            // Comments may be in any encoding.
            editions::parse(name, String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}'))?
        } else {
            self.missing.lock().push(name.to_owned());
            FileDescriptorProto { name: Some(name.to_owned()), ..FileDescriptorProto::default() }
        };
        drop_custom_options(&mut file);
        Ok(file.into())
    }
}

/// Keeps only the options of `descriptor.proto`, apart from the features of editions.
macro_rules! keep_standard {
    ($items:expr) => {
        for options in $items.filter_map(|item| item.options.as_mut()) {
            options.uninterpreted_option.retain(|option| {
                option.name.first().is_some_and(|first| !first.is_extension && first.name_part != "features")
            });
        }
    };
}

fn drop_custom_options(file: &mut FileDescriptorProto) {
    fn of_enums(all: &mut [EnumDescriptorProto]) {
        keep_standard!(all.iter_mut());
        keep_standard!(all.iter_mut().flat_map(|it| &mut it.value));
    }
    fn of_messages(all: &mut [DescriptorProto]) {
        keep_standard!(all.iter_mut());
        for message in all {
            message.extension.clear();
            message.extension_range.clear();
            keep_standard!(message.field.iter_mut());
            keep_standard!(message.oneof_decl.iter_mut());
            of_enums(&mut message.enum_type);
            of_messages(&mut message.nested_type);
        }
    }
    file.options = None;
    file.extension.clear();
    keep_standard!(file.service.iter_mut());
    keep_standard!(file.service.iter_mut().flat_map(|service| &mut service.method));
    of_enums(&mut file.enum_type);
    of_messages(&mut file.message_type);
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVICE: &str =
        "service S { rpc Get(M) returns (M) { option idempotency_level = NO_SIDE_EFFECTS; } }";

    fn compiled(name: &str, content: &[u8]) -> Result<DescriptorPool, String> {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(name), content).unwrap();
        compile(directory.path().join(name).to_str().unwrap(), &[])
    }

    /// For each field of `M`, whether it can be told from its default value.
    fn presence(pool: &DescriptorPool) -> Vec<bool> {
        let method = pool.get_service_by_name("S").unwrap().methods().next().unwrap();
        assert!(super::super::grpc::is_safe(&method));
        method.input().fields().map(|field| field.supports_presence()).collect()
    }

    #[test]
    fn what_protoc_accepts_compiles() {
        let plain = "message M { int64 a = 1; optional int64 b = 2; }";
        let of = |head: &[u8], body: &str| {
            compiled("m.proto", &[head, body.as_bytes(), SERVICE.as_bytes()].concat())
        };
        for (head, body, expected) in [
            (&b"\xef\xbb\xbfsyntax = 'proto3';\r\n// caf\xe9\r\n"[..], plain, vec![false, true]),
            (
                b"syntax = 'proto3'; import 'api/annotations.proto'; option (api.title) = 'x';",
                "enum E { option (api.e) = 1; A = 0 [(api.v) = 2]; } \
                 message M { option (api.resource) = { name: 'm' }; int64 a = 1 [(api.rules).int64.gt = 0, json_name = 'x']; }",
                vec![false],
            ),
            (
                b"// edition = 1;\nedition = \"2023\";",
                "enum E { option features.enum_type = CLOSED; A = 1; reserved B; } \
                 message M { reserved old, older; extensions 100 to max; int64 a = 1 [default = 5]; \
                 int64 b = 2 [features.field_presence = IMPLICIT]; repeated int32 c = 3; map<string, E> d = 4; \
                 oneof o { bool e = 5; } int32 default = 6; }",
                vec![true, false, false, false, true, true],
            ),
            (
                b"edition = '2024'; import option 'api.proto'; option features.field_presence = IMPLICIT;",
                "export message M { int64 a = 1; string b = 2 [features = { field_presence: EXPLICIT }]; }",
                vec![false, true],
            ),
        ] {
            assert_eq!(presence(&of(head, body).unwrap()), expected, "{body}");
        }
        let set = of(b"syntax = 'proto3';", plain).unwrap().encode_to_vec();
        assert_eq!(presence(&compiled("image.binpb", &set).unwrap()), [false, true]);
    }

    #[test]
    fn a_missing_import_that_is_needed_names_include() {
        let why = compiled("m.proto", b"syntax = 'proto3';\nimport 'a/b.proto';\nmessage M { a.B b = 1; }")
            .unwrap_err();
        assert!(why.contains("m.proto:3") && why.contains("a/b.proto") && why.contains("`include`"), "{why}");
    }
}
