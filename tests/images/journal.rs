//! A disk that stays full, and a read that fails, in the store `journal.py`.

use super::*;

const FULL_DISK: &str = "[{at: 500ms, for: 300ms, do: {fault: disk-stays-full, when: {call: write}}}, \
                         {at: 4s, for: 100ms, do: {fault: kill}}]";
const FAILED_READ: &str = "[{at: 2s, for: 500ms, do: {fault: kill}}, \
                           {at: 2100ms, for: 100ms, do: {fault: read-error, when: {call: read, after: read}}}]";

fn explore(place: &Workplace, mode: &str, flags: &str, expected: i32) -> Json {
    place.json(
        &format!("explore journal.yaml --set mode={mode} --phases io-errors --seed 1 --fail-fast {flags}"),
        expected,
    )
}

#[test]
fn records_behind_one_that_a_full_disk_has_torn_are_lost() {
    let Some(place) = Workplace::new() else { return };
    let finding = &explore(&place, "keeps-torn-record", "--faults disk-full,kill", 1)["findings"][0];
    assert_eq!(finding["image"]["io_error"], "disk-stays-full", "{finding}");
}

mod nightly {
    use super::*;

    #[test]
    fn plans_tell_the_wrong_stores_from_the_correct_one() {
        let Some(place) = Workplace::new() else { return };
        for (steps, wrong) in [(FULL_DISK, "keeps-torn-record"), (FAILED_READ, "ignores-read-error")] {
            fs::write(place.path("plan.yaml"), format!("steps: {steps}")).unwrap();
            for (mode, expected) in [(wrong, 1), ("correct", 0)] {
                let flags = "--nemesis plan.yaml --time-limit 10s --keys 24";
                place.json(&format!("run journal.yaml --set mode={mode} {flags}"), expected);
            }
        }
    }

    #[test]
    fn each_role_on_a_shared_directory_gets_its_own_errors() {
        let Some(place) = Workplace::new() else { return };
        let janitor = "import embedded, os, time\nembedded.settings(), time.sleep(1)\n\
                       file = os.open(embedded.DATA + '/journal', os.O_RDWR | os.O_CREAT)\n\
                       try: os.read(file, 1)\nexcept OSError: os.ftruncate(file, 0)\nembedded.serve(dict)";
        fs::write(place.path("janitor.py"), janitor).unwrap();
        let roles = "roles: {store: {embedded: [python3, journal.py], shared-directory: true}, \
                     janitor: {embedded: [python3, janitor.py], shared-directory: true, clients: false}} #";
        let test = fs::read_to_string(place.path("journal.yaml")).unwrap().replace("embedded:", roles);
        fs::write(place.path("journal.yaml"), test).unwrap();
        let finding = &explore(&place, "correct", "--faults read-error,kill", 1)["findings"][0];
        assert!(finding["faults"].to_string().contains("after start in janitor"), "{finding}");
    }

    #[test]
    fn a_loss_that_a_long_shortage_hides_is_found_by_a_brief_one() {
        let Some(place) = Workplace::new() else { return };
        explore(&place, "gives-up-late", "--faults disk-stays-full,kill --rate 200", 1);
    }

    #[test]
    fn a_store_may_rely_on_preallocated_space_and_refuse_to_start() {
        let Some(place) = Workplace::new() else { return };
        for mode in ["reserves", "preallocates"] {
            explore(&place, mode, "--faults disk-full,read-error,kill", 0);
        }
    }

    #[test]
    fn a_minute_of_sleep_after_a_full_disk_is_no_hang_and_does_not_use_up_the_budget() {
        let Some(place) = Workplace::new() else { return };
        explore(&place, "sleeps", "--faults disk-stays-full,kill --budget 60s", 0);
    }

    #[test]
    fn a_recovery_that_takes_a_failed_read_for_the_end_is_found() {
        let Some(place) = Workplace::new() else { return };
        let finding = &explore(&place, "ignores-read-error", "--faults read-error,kill", 1)["findings"][0];
        assert!(finding["faults"].to_string().contains("read-error at read journal"), "{finding}");
    }
}
