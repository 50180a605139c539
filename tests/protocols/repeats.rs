//! Pages and tasks.

use crate::protocols::drafts::{Draft, PRIVATE, SET};

const BY_LINK: &str =
    "system.read: {get: '/lists/{{ key }}', value: \"body['items']\", repeat: {next: headers.link}}";
const BY_OFFSET: &str = "system.read: {get: '/lists/{{ key }}?start={{ next or 0 }}', value: \"body['items']\", \
                         repeat: {next: body.start + 5 if body.start + 5 < body.total}}";
const POLLED: &str = "system.add: [\
    {post: '/lists/{{ key }}', json: {item: '{{ value }}'}, ok: status == 202, keep: {task: headers.location}}, \
    {get: '{{ task }}', repeat: {until: body.state == 'done'}}]";

#[test]
fn pages_that_the_test_does_not_follow_are_its_mistake_and_a_capped_list_is_a_loss() {
    Draft::new(SET, PRIVATE, "paged", &[]).assert_ends("run t.yaml", 254, "`repeat: {next: headers.link}`");
    Draft::new(SET, PRIVATE, "paged capped", &[BY_LINK]).assert_ends("run t.yaml", 1, "lost");
}

#[test]
fn try_warns_of_pages_that_it_cannot_fill() {
    Draft::new(SET, PRIVATE, "paged", &[]).assert_ends("try t.yaml", 0, "probably come in pages");
    let (code, output) = Draft::new(SET, PRIVATE, "paged", &[BY_LINK]).execute("try t.yaml");
    assert!(code == 0 && !output.contains("Warning"), "{output}");
}

#[test]
fn entries_that_shift_between_pages_are_neither_lost_nor_duplicated() {
    Draft::new(SET, PRIVATE, "paged newest", &[BY_LINK, "system.claims: linearizable"]).assert_passes();
}

#[test]
fn a_write_ends_with_its_task() {
    Draft::new(SET, PRIVATE, "tasks", &[POLLED, "system.claims: linearizable"]).assert_passes();
}

#[test]
fn a_repeat_that_could_write_twice_or_do_nothing_is_refused() {
    for (change, text) in [
        ("system.add: {post: '/lists/{{ key }}/{{ value }}', repeat: {until: status == 201}}", "twice"),
        ("system.add: {get: '/lists/{{ key }}/{{ value }}', repeat: {until: status == 201}}", "twice"),
        ("system.read: {get: '/lists/{{ key }}', value: body, repeat: {}}", "either `until`"),
        (
            "system.read: {get: '/lists/{{ key }}', value: body, repeat: {next: bdy.next}}",
            "`bdy` is not known",
        ),
        ("system.read: {get: '/lists/{{ key }}?p={{ next }}', value: body}", "`next` is not known"),
        ("system.ready: {get: /, repeat: {until: body.ready}}", "probe"),
    ] {
        Draft::new(SET, PRIVATE, "", &[change]).assert_ends("run t.yaml --dry-run", 254, text);
    }
}

mod nightly {
    use super::*;

    #[test]
    fn offsets_are_followed_and_real_bugs_stay_visible() {
        Draft::new(SET, PRIVATE, "paged newest", &[BY_OFFSET]).assert_passes();
        Draft::new(SET, PRIVATE, "paged newest twice", &[BY_LINK]).assert_ends("run t.yaml", 1, "duplicate");
        Draft::new(SET, PRIVATE, "capped", &[]).assert_ends("run t.yaml", 1, "lost");
        Draft::new(SET, PRIVATE, "tasks lossy", &[POLLED]).assert_ends("run t.yaml", 1, "lost");
    }

    #[test]
    fn a_model_gets_the_entries_of_all_pages_at_one_moment() {
        let operations = "workload.operations: {add: {value: unique, next: 'state + [value]'}, read: {returns: state|sort}}";
        let read = "system.read: {get: '/lists/{{ key }}', value: items|sort, repeat: {next: headers.link, items: \"body['items']\"}}";
        let model = ["workload.name: null", "workload.initial: []", operations];
        Draft::new(SET, PRIVATE, "paged newest", &[&model[..], &[read]].concat()).assert_passes();
        let first_page = "system.read: {get: '/lists/{{ key }}', value: \"body['items']|sort\"}";
        Draft::new(SET, PRIVATE, "paged", &[&model[..], &[first_page]].concat()).assert_ends(
            "run t.yaml",
            254,
            "more pages",
        );
    }

    #[test]
    fn a_filter_for_the_whole_list_is_not_applied_to_each_page() {
        let operations = "workload.operations: {add: {value: unique, next: 'state + [value]'}, read: {returns: state|sort}}";
        let read = BY_LINK.replace("body['items']", "body['items']|sort");
        Draft::new(SET, PRIVATE, "", &["workload.name: null", "workload.initial: []", operations, &read])
            .assert_ends("run t.yaml --dry-run", 254, "`items`");
    }

    #[test]
    fn a_price_is_not_taken_for_pages_and_an_unstable_order_does_not_pass() {
        Draft::new(SET, PRIVATE, "priced leaky", &[]).assert_ends("run t.yaml", 1, "lost");
        Draft::new(SET, PRIVATE, "priced paged", &[]).assert_ends("run t.yaml", 254, "more pages");
        let (code, output) = Draft::new(SET, PRIVATE, "paged unstable", &[BY_LINK]).execute("run t.yaml");
        assert!(code != 0 && output.contains("its order is not stable"), "{output}");
    }

    #[test]
    fn a_task_that_is_done_with_an_error_is_not_acknowledged() {
        let polled = POLLED.replace("'done'}", "'done'}, fail: body.error and body.state == 'done'");
        Draft::new(SET, PRIVATE, "tasks failing", &[&polled]).assert_passes();
    }

    #[test]
    fn an_unpolled_task_and_an_endless_one_are_named() {
        Draft::new(SET, PRIVATE, "tasks", &[]).assert_refused("repeat: {until");
        let endless = POLLED.replace("'done'", "'finished'");
        let draft =
            Draft::new(SET, PRIVATE, "tasks", &[&endless, "load.op-timeout: 1s", "bounds.set-up: 5s"]);
        draft.assert_ends("run t.yaml", 255, "`repeat` has never come to an end");
    }
}
