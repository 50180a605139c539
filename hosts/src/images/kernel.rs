//! Compares the recorder and the model of power failures with Linux. Scripts of file operations run under the
//! recorder on a real file system, whose device is then copied as a power failure would leave it.
//!
//! The tests with a device mount it as root, so they run only with `--ignored`, as in `.ci/run agents`.
//! `FURTHER_SCRIPTS` adds seeds.

mod device;
#[cfg(target_arch = "x86_64")]
mod ext4_full;

use super::{
    CallRecord, Capture, Crash, Image, Observer, Recorder, Snapshot, Trace,
    content::Content,
    disk::{Disk, Id, Kind, ROOT},
    file::File,
    image::Body,
};
use crate::{FileSystem, Node, durability::page::PAGE, process_tree::ProcessTree};
use device::Device;
use nemesis::IoError;
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use std::{
    collections::BTreeMap,
    fs,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

/// Takes a snapshot at every call, and makes the first call fail that can fail in this way.
struct EveryCall(Option<IoError>);

impl Observer for EveryCall {
    fn wants(&mut self, _: &CallRecord) -> Option<Duration> {
        Some(Duration::ZERO)
    }

    fn captured(&mut self, _: Capture) {}

    fn inject(&mut self, _: &CallRecord, fail: &mut dyn FnMut(IoError) -> bool) {
        self.0.take_if(|error| fail(*error));
    }

    fn keeps_disk_full(&self) -> bool {
        true
    }
}

/// Runs a command in `top/n1` under the recorder. `meanwhile` runs after it, and is not traced.
fn record(
    top: &Path,
    (model, error): (FileSystem, Option<IoError>),
    mut command: Command,
    meanwhile: impl FnOnce(),
) -> anyhow::Result<Trace> {
    let (data, (ports, peers)) = (top.join("n1"), Default::default());
    let recorder = Recorder::new(model, Box::new(EveryCall(error)));
    recorder.watch(&[Node { name: "n1".into(), host: None, id: 1, ports, peers, data: data.clone() }])?;
    recorder.trace(command.current_dir(&data).process_group(0), None)?;
    let mut process = ProcessTree::new(command.spawn()?, top.join("log"));
    crate::eventually(|| process.try_wait().unwrap().is_some());
    assert!(process.try_wait()?.unwrap().success(), "{:?}", command.get_args().last());
    meanwhile();
    let trace = recorder.finish()?;
    assert!(files(&trace.end.image(Crash::Kill)) == files(&read(top)), "{:?}", command.get_args().last());
    Ok(trace)
}

fn python(script: &str) -> Command {
    let mut command = Command::new("/usr/bin/python3");
    command.args(["-I", "-S", "-c", include_str!("kernel/operations.py"), script]);
    command
}

fn read(top: &Path) -> Image {
    Image::read(top, &["n1".into()]).unwrap()
}

/// Paths below the data directory. A directory has no content.
type Tree = BTreeMap<PathBuf, Option<Arc<Content>>>;

fn tree(image: &Image) -> Tree {
    let mut all = Tree::new();
    let below = |path: &Path| path.strip_prefix("n1").unwrap().to_owned();
    for item in image.items() {
        let content = match &item.body {
            Body::File(content) => Some(content.clone()),
            Body::HardLink(first) => all[&below(first)].clone(),
            _ => None,
        };
        all.insert(below(&item.path), content);
    }
    all
}

/// The files of an image, such as `a=old b=x*4096+_*9`, where `_` is a zero.
fn files(image: &Image) -> String {
    let words = |content: &Content| {
        let bytes = (0..content.len()).map(|at| content.page(at / PAGE).bytes[(at % PAGE) as usize]);
        let text: Vec<char> = bytes.map(|byte| if byte == 0 { '_' } else { byte.into() }).collect();
        let run = |run: &[char]| {
            if run.len() > 3 { format!("+{}*{}+", run[0], run.len()) } else { run.iter().collect() }
        };
        text.chunk_by(|a, b| a == b)
            .map(run)
            .collect::<String>()
            .replace("++", "+")
            .trim_matches('+')
            .to_owned()
    };
    let all =
        tree(image).into_iter().filter_map(|(path, it)| Some(format!("{}={}", path.display(), words(&*it?))));
    all.collect::<Vec<_>>().join(" ")
}

/// Whether a rollback of the file can give this content.
fn can_leave(file: &File, model: FileSystem, real: &Content) -> bool {
    file.unsynced.sizes().filter(|size| size.len == real.len()).any(|size| {
        let choices = file.unsynced.choices(size, model);
        (0..real.len().div_ceil(PAGE)).all(|index| {
            let page = |version| choices.page(index, version).unwrap_or(file.current().page(index).clone());
            choices
                .versions(index)
                .into_iter()
                .any(|version| page(version).cut(index, size.len).bytes == real.page(index).bytes)
        })
    })
}

/// Whether a snapshot has an image with this tree, if the contents of files follow this model.
fn can_produce(Snapshot(disks): &Snapshot, model: FileSystem, real: &Tree) -> bool {
    let matches = |disk: &Disk| {
        let (mut open, mut count): (Vec<(PathBuf, Id)>, _) = (vec![(PathBuf::new(), ROOT)], 0);
        while let Some((path, id)) = open.pop() {
            count += 1;
            match (&disk.inode(id).kind, real.get(&path)) {
                (Kind::Directory(entries), Some(None)) => {
                    open.extend(entries.iter().map(|(name, id)| (path.join(name), *id)))
                }
                (Kind::File(file), Some(Some(content))) if can_leave(file, model, content) => {}
                _ => return false,
            }
        }
        count == real.len()
    };
    (0..=disks[0].1.uncommitted()).any(|kept| {
        let mut disk = disks[0].1.clone();
        disk.lose_entries(kept);
        matches(&disk)
    })
}

/// Runs a script on the device, and returns the model and what a power failure really leaves.
fn compare(device: &Device, script: &str) -> (Snapshot, Image) {
    let top = device.reset();
    let mut real = None;
    let crash = || real = Some(device.after_power_failure(read));
    let end = record(&top, (FileSystem::Strict, None), python(script), crash).unwrap().end;
    let (real, all) = (real.unwrap(), end.image(Crash::Kill));
    assert_eq!(all.unexplained(), [] as [PathBuf; 0], "{script}");
    for &model in device.models {
        assert!(
            can_produce(&end, model, &tree(&real)),
            "{script}\n{model} cannot leave {}\nof {}",
            files(&real),
            files(&all)
        );
    }
    (end, real)
}

/// Operations on a few names. Each writes a letter of its own.
fn drawn(rng: &mut ChaCha8Rng) -> String {
    let step = |letter: char| {
        let [name, other] = [(); 2].map(|()| *["a", "a", "a", "b", "b", "d/c"].choose(rng).unwrap());
        let (offset, page) = (rng.random_range(0..3 * PAGE), rng.random_range(0..4));
        let data = format!("b'{letter}' * {}", [9, 300, 3000, 6000, 9000].choose(rng).unwrap());
        let flag = ["False", "True"].choose(rng).unwrap();
        let line = match rng.random_range(0..40) {
            0..8 => format!("append('{name}', {data})"),
            8..12 => format!("write('{name}', {offset}, {data})"),
            12 => format!("write_back_end('{name}'); write('{name}', {offset}, {data}, os.O_DSYNC)"),
            13 => format!("write('{name}', {page} * PAGE, b'{letter}' * PAGE, os.O_DIRECT)"),
            14 => format!("write('{name}', 0, {data}, os.O_TRUNC)"),
            15 | 16 => format!("os.truncate('{name}', {offset})"),
            17 => format!("allocate('{name}', {}, {page} * PAGE, PAGE)", [0, 1, 3].choose(rng).unwrap()),
            18..21 => format!("sync('{name}', {flag})"),
            21 => format!("sync('{}')", [".", "d"].choose(rng).unwrap()),
            22..27 => format!("write_back('{name}', {page})"),
            27..30 => "commit()".to_owned(),
            30 | 31 => format!("os.rename('{name}', '{other}')"),
            32 => format!("os.link('{name}', '{other}')"),
            33 => format!("os.unlink('{name}')"),
            34 => format!("os.{}('d')", ["mkdir", "mkdir", "rmdir"].choose(rng).unwrap()),
            35 => format!("link_temporary('{name}', {data}, {flag})"),
            36 => format!("move_in('{name}', {data}, {flag})"),
            37 => format!("clone('{other}', '{name}')"),
            38 => format!("store('{name}', {offset}, b'{letter}' * 300)"),
            _ => format!("write_back_end('{name}'); store('{name}', {offset}, b'{letter}' * 300, {page})"),
        };
        format!("attempt({line:?})\n")
    };
    ('a'..='x').map(step).collect()
}

fn compare_drawn_scripts(device: &Device, least: u64) {
    let further = std::env::var("FURTHER_SCRIPTS").map_or(0, |count| count.parse().unwrap());
    let (mut lossy, scripts) = (0, least + further);
    for seed in 0..scripts {
        let ending = ["", "commit()", "append('a', b'z'); sync('a'); sync('.')"][seed as usize % 3];
        let script = drawn(&mut ChaCha8Rng::seed_from_u64(seed)) + ending;
        let (end, real) = compare(device, &script);
        lossy += u64::from(files(&real) != files(&end.image(Crash::Kill)));
        if seed % 3 == 2 {
            let synced = |image: &Image| tree(image)[Path::new("a")].as_ref().unwrap().digest();
            for crash in (0..20).map(Crash::Torn).chain([Crash::PowerFailure, Crash::Kill]) {
                assert_eq!(synced(&end.image(crash)), synced(&real), "{script}\n{crash:?} loses synced data");
            }
        }
    }
    println!("{scripts} scripts, of which {lossy} lost something");
    assert!(2 * lossy > scripts, "only {lossy} of {scripts} scripts lost anything");
}

#[test]
#[ignore = "mounts a loop device as root; `.ci/run agents` runs it"]
fn ext4_leaves_only_states_that_the_model_has() {
    let device = Device::ext4();
    compare_drawn_scripts(&device, 60);
}

#[test]
#[ignore = "mounts a loop device as root; `.ci/run nightly` runs it"]
fn xfs_leaves_only_states_that_the_model_has() {
    let device = Device::xfs();
    let (end, _) = compare(&device, "append('a', b'old'); sync('a'); clone('a', 'b'); sync('.')");
    assert_eq!(files(&end.image(Crash::PowerFailure)), "a=old b=");
    compare_drawn_scripts(&device, 60);
}

/// The manual lists these as seen on ext4.
#[test]
#[ignore = "mounts a loop device as root; `.ci/run agents` runs it"]
fn ext4_leaves_each_kind_of_state_and_images_are_drawn_with_it() {
    let device = Device::ext4();
    for (synced, then, left) in [
        (3, "append('a', b'n' * 9)", "a=ooo"),
        (3, "append('a', b'n' * 9); commit()", "a=ooo+_*9"),
        (4096, "append('a', b'n' * 5000); write_back('a', 1); commit()", "a=o*4096+n*4096"),
        (
            4096,
            "append('a', b'n' * 4096); append('a', b'm' * 9); write_back('a', 2); commit()",
            "a=o*4096+_*4096+m*9",
        ),
        (
            8192,
            "write('a', 0, b'n' * 4096); write('a', 4096, b'n' * 4096); write_back('a', 1)",
            "a=o*4096+n*4096",
        ),
        (3, "write('a', 0, b'n'); write_back('a', 0); write('a', 1, b'm')", "a=noo"),
        (4096, "append('a', b'n' * 300); allocate('a', 0, PAGE, 9); commit()", "a=o*4096+_*9"),
        (3, "os.truncate('a', 0)", "a=ooo"),
        (9, "os.truncate('a', 3); write_back('a', 0)", "a=ooo+_*6"),
        (8192, "os.truncate('a', PAGE); append('a', b'new'); commit()", "a=o*4096"),
        (3, "append('b', b'new'); sync('a', only_data=True)", "a=ooo"),
        (3, "append('b', b'new'); commit()", "a=ooo b="),
        (3, "append('b', b'new'); sync('b'); sync('.'); os.rename('b', 'a')", "a=ooo b=new"),
        (3, "store('a', 0, b'n')", "a=ooo"),
    ] {
        // Page by page, so that the kernel does not cache the file in one large folio.
        let first =
            format!("for at in range(0, {synced}, PAGE): append('a', b'o' * min(PAGE, {synced} - at))");
        let (end, real) = compare(&device, &format!("{first}\nsync('a'); sync('.'); {then}"));
        assert_eq!(files(&real), left, "{then}");
        assert!((0..400).any(|seed| files(&end.image(Crash::Torn(seed))) == left), "no image has {left}");
    }
}

/// A data directory with the synced file `a`.
fn directory() -> tempfile::TempDir {
    let top = tempfile::tempdir().unwrap();
    fs::create_dir(top.path().join("n1")).unwrap();
    fs::write(top.path().join("n1/a"), "old").unwrap();
    top
}

#[test]
fn a_power_failure_keeps_what_real_programs_have_synced() {
    use FileSystem::{DurableEntries, Ordered, Strict};
    for (model, script, expected) in [
        (DurableEntries, "printf new > a; printf x > b", "a=old b="),
        (DurableEntries, "printf 1 >> a; sync a; printf 2 >> a", "a=old1"),
        (DurableEntries, "printf new | dd of=a oflag=dsync conv=notrunc status=none", "a=new"),
        (DurableEntries, "cp a b; ln b c; sync c; cp a d", "a=old b=old c=old d="),
        (DurableEntries, "printf new > b; mv b a", "a="),
        (DurableEntries, "printf new > b; sync -f .; truncate -s 1 b", "a=old b=new"),
        (DurableEntries, "printf new > ../b; mv ../b a", "a="),
        (
            DurableEntries,
            "mkdir ../d; printf 1 > ../d/b; printf 2 > ../d/c; sync ../d/c; mv ../d .",
            "a=old d/b= d/c=2",
        ),
        (DurableEntries, "printf 1 >> a; mv a ..; printf 2 >> ../a; mv ../a b", "b=old"),
        (Ordered, "printf new > b; sync b; mv b a", "a=old b=new"),
        (Ordered, "printf 1 >> a; rm a; printf x > b", "a=old"),
        (Strict, "mkdir d; sync .; printf x > d/b; sync d/b", "a=old"),
        (Strict, "mkdir d; sync .; printf x > d/b; sync d/b d; rm a", "a=old d/b=x"),
    ] {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]);
        let image =
            record(directory().path(), (model, None), shell, || ()).unwrap().end.image(Crash::PowerFailure);
        assert_eq!((files(&image).as_str(), image.unexplained().len()), (expected, 0), "{model}: {script}");
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn mappings_temporary_files_and_asynchronous_requests_are_followed() {
    let linked =
        "fd = os.open('.', os.O_TMPFILE | os.O_WRONLY); link(fd, 'b'); os.write(fd, b'1'); os.fsync(fd)";
    for (script, expected) in [
        ("store('a', 0, b'n')", "a=old"),
        ("store('a', 0, b'n', 0); store('a', 1, b'm')", "a=nld"),
        ("store('a', 0, b'n'); sync('a'); os.unlink('a')", "a=nld"),
        (
            "os.truncate('a', 4100); sync('a'); store('a', 0, b'n'); store('a', 4096, b'm', 1)",
            "a=old+_*4093+m___",
        ),
        ("link_temporary('b', b'1', False); link_temporary('c', b'2', True); sync('.')", "a=old b= c=2"),
        (&format!("{linked}; os.write(fd, b'2')"), "a=old b=1"),
        ("append('a', b'1'); submit('a', 2); append('a', b'2')", "a=old1"),
        ("submit('a', 1, b'n')", "a=old"),
        ("submit('a', 1, b'n', own_flags=os.RWF_DSYNC)", "a=nld"),
        ("submit('a', 1, b'n' * PAGE, os.O_DIRECT); submit('a', 3)", "a=n*4096"),
        ("create_by_openat2('a'); create_by_openat2('b')", "a=old"),
        (
            "attempt(\"os.pwritev(os.open('a', os.O_WRONLY | os.O_APPEND), [b'o'], 0, 0x20)\"); sync('a')",
            "a=old",
        ),
    ] {
        let trace = record(directory().path(), (FileSystem::Ordered, None), python(script), || ()).unwrap();
        let image = trace.end.image(Crash::PowerFailure);
        assert_eq!((files(&image).as_str(), image.unexplained().len()), (expected, 0), "{script}");
    }
}

#[cfg(all(feature = "slow-tests", target_arch = "x86_64"))]
#[test]
fn one_call_fails_and_the_model_has_what_it_left() {
    let twice = "append('a', b'1'); attempt(\"sync('a')\"); sync('a')";
    let vector =
        "fd = os.open('a', os.O_WRONLY | os.O_APPEND); assert os.writev(fd, [b'1', b'2345', b'6']) == 3";
    for (error, script, expected) in [
        (IoError::DiskFull, "attempt(\"append('b', b'1')\"); append('a', b'2'); sync('a')", "a=old2"),
        (
            IoError::ShortWrite,
            "write('a', 0, b'nw'); append('a', b'1234'); append('a', b'56'); sync('a')",
            "a=nwd1256",
        ),
        (IoError::ShortWrite, &format!("{vector}; sync('a')"), "a=old123"),
        (IoError::SyncError, twice, "a=old_"),
        (IoError::SyncError, &format!("{twice}; append('a', b'2'); sync('a')"), "a=old12"),
    ] {
        let trace =
            record(directory().path(), (FileSystem::default(), Some(error)), python(script), || ()).unwrap();
        assert_eq!(files(&trace.end.image(Crash::PowerFailure)), expected, "{error}: {script}");
        assert_eq!(trace.calls.iter().filter(|call| call.error == Some(error)).count(), 1);
    }
}

#[test]
fn the_audit_finds_what_no_traced_call_wrote() {
    let top = directory();
    let path = |name: &str| top.path().join("n1").join(name);
    let untraced = || {
        // The size and the modification time give nothing away.
        let modified = fs::metadata(path("a")).unwrap().modified().unwrap();
        fs::write(path("a"), "new").unwrap();
        fs::File::open(path("a")).unwrap().set_modified(modified).unwrap();
        fs::write(path("c"), "1").unwrap();
    };
    let mut shell = Command::new("sh");
    shell.args(["-ec", "printf 1 > b; sleep 0.05"]);
    let image =
        record(top.path(), Default::default(), shell, untraced).unwrap().end.image(Crash::PowerFailure);
    assert_eq!([&image, &image.without_unexplained()].map(files), ["a=new b= c=1", "b="]);
}

#[cfg(target_arch = "x86_64")]
#[test]
fn a_program_of_another_architecture_is_named() {
    let top = directory();
    // It calls `getpid` by its 32-bit number, which is that of `writev` here.
    let source = r#"int main(void) { int call = 20; __asm__ volatile("int $0x80" : "+a"(call)); return 0; }"#;
    fs::write(top.path().join("old.c"), source).unwrap();
    assert!(Command::new("cc").args(["-o", "old", "old.c"]).current_dir(&top).status().unwrap().success());
    // The kernel may have been built without 32-bit calls.
    if Command::new(top.path().join("old")).status().unwrap().success() {
        let error = record(top.path(), Default::default(), Command::new(top.path().join("old")), || ())
            .err()
            .unwrap();
        assert!(error.to_string().contains("old is a program of another architecture"), "{error}");
    }
}
