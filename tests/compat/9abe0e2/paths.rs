//! Every public path of the release whose item still exists. The test is that this compiles.

#![allow(unused_imports)]

use checkers::bench::{
    AvailabilityOptions as _, BankOptions as _, Guarantee as _, LOG_FINDING as _, LOG_SCAN as _,
    LatencyFrom as _, LatencyObjective as _, LatencyObjectives as _, LockOptions as _, SessionOptions as _,
    Span as _, availability as _, bank as _, causal_reverse as _, counter as _, latency as _, lock as _,
    log_patterns as _, long_fork as _, monotonic as _, node_invariants as _, queue as _, session as _,
    set as _, set_full as _, stats as _, total_queue as _, unhandled_errors as _, unique_ids as _,
};
use checkers::convergence::{HEALED as _, Options as _, convergence as _};
use checkers::node_state::{
    NODE_STATE as _, NODE_WATCH as _, NodeState as _, Prefix as _, SlotState as _, were_looked_at as _,
};
use checkers::performance::{
    Latency as _, Performance as _, Quantile as _, Second as _, Series as _, analyse as _,
};
use checkers::transactions::{
    Boundary as _, Builder as _, CONSISTENCY_MODELS as _, ConsistencyModel as _, Datatype as _,
    EdgeKind as _, KeyAssumptions as _, ModelEntry as _, Options as _, PHENOMENA as _, Phenomenon as _,
    PhenomenonEntry as _, TransactionChecker as _, Transactions as _, TxnOutcome as _, list_append as _,
    rw_register as _,
};
use checkers::{
    Anomaly as _, Budget as _, Checker as _, Cut as _, Effect as _, Event as _, Events as _, Header as _,
    History as _, HistoryError as _, Key as _, Kind as _, MAX_ONLINE_KEYS as _, Meta as _, Model as _,
    ModelName as _, Mop as _, Online as _, Op as _, OpOutcome as _, Operation as _, Operations as _,
    Problem as _, Process as _, ReadMode as _, RegisterLike as _, Ret as _, SequentialOptions as _,
    Special as _, StillHolds as _, Validity as _, Value as _, Verdict as _, checkers as _, edn as _,
    formats as _, json as _, jsonl as _, linearizable as _, linearizable_by as _, linearizable_from as _,
    models as _, online as _, sequential as _, still_holds as _, timeline as _,
};
use nemesis::cluster::{
    Capability as _, ClockChange as _, Cluster as _, ClusterError as _, Cut as _, Damage as _,
    DiskStats as _, DiskTrouble as _, Limits as _, Link as _, LinkShape as _, LinkStats as _, NodeName as _,
    NodeState as _, Probe as _, Usage as _,
};
use nemesis::fault::{Fault as _, FaultKind as _};
use nemesis::grudge::{
    CLIENTS as _, Shape as _, bridge as _, explicit as _, from_clients as _, grudge as _,
    majority_connected as _, mistake as _,
};
use nemesis::inject::{
    Job as _, Nemesis as _, Notice as _, Sink as _, Timeline as _, all as _, all_links as _,
};
use nemesis::plan::{Explicit as _, Lane as _, Plan as _, PlanError as _};
use nemesis::receipt::{Effect as _, Receipt as _};
use nemesis::schedule::{Schedule as _, Step as _, schedule as _, sides as _};
use nemesis::span::{Range as _, Span as _};
use nemesis::target::Target as _;
use nemesis::{
    Capability as _, ClockChange as _, Cluster as _, ClusterError as _, Cut as _, Damage as _,
    DiskStats as _, DiskTrouble as _, Effect as _, Fault as _, FaultKind as _, Lane as _, Limits as _,
    Link as _, LinkShape as _, LinkStats as _, Nemesis as _, NodeName as _, NodeState as _, Notice as _,
    PLANS as _, Plan as _, PlanError as _, Probe as _, Range as _, Receipt as _, Schedule as _, Shape as _,
    Span as _, Step as _, Target as _, Timeline as _, Usage as _, grudge as _, schedule as _,
};
use paxos_kv::bugs::{Bug as _, BugInfo as _, Hooks as _, UnknownBug as _, catalogue as _, find as _};
use paxos_kv::clock::Clock as _;
use paxos_kv::codec::{
    ballot_from as _, ballot_to as _, command_from as _, detached as _, entry_from as _, entry_to as _,
    message_from as _, message_to as _, nodes_from as _, nodes_to as _, piece_from as _, piece_to as _,
    reply_to as _, scope_from as _, scope_to as _, slot_entry_from as _, slot_entry_to as _, vote_from as _,
    vote_to as _,
};
use paxos_kv::core::{
    Acceptor as _, Applied as _, Backoff as _, Ballot as _, CHECKPOINT_EVERY as _, Call as _,
    Checkpoint as _, Command as _, Config as _, Conflict as _, Core as _, Cursor as _, Durable as _,
    Effect as _, Entry as _, EntryId as _, Failure as _, Forgotten as _, Grant as _, Input as _,
    KEY_MAX as _, Learner as _, Lease as _, MEMBERS_MAX as _, Machine as _, Member as _, Members as _,
    Message as _, Mono as _, NodeId as _, Nodes as _, Note as _, Op as _, Output as _, Path as _, Piece as _,
    Protocol as _, ReadMode as _, Record as _, Refused as _, Reply as _, SESSIONS_MAX as _, Scope as _,
    Seen as _, Served as _, SessionRow as _, Sessions as _, Slot as _, SlotView as _, Snapshot as _,
    Status as _, Timing as _, Token as _, VALUE_MAX as _, Vote as _, entry_hash as _,
};
use paxos_kv::driver::{Driver as _, EVENTS_MAX as _, Event as _, Events as _, Look as _};
use paxos_kv::events::EventLog as _;
use paxos_kv::links::Links as _;
use paxos_kv::metrics::{Metrics as _, Queues as _, render as _};
use paxos_kv::node::{
    Listeners as _, Node as _, NodeArgs as _, NodeError as _, TRIAL_VARIABLE as _, run as _,
};
use paxos_kv::observe::{SLOTS_MAX as _, checkpoint as _, log as _, slot as _, state as _};
use paxos_kv::server::Handle as _;
use paxos_kv::sim::{
    Answer as _, Broken as _, CLIENTS as _, Cluster as _, Cut as _, Happened as _, Invariant as _, Link as _,
    Loss as _, Lost as _, Passed as _, World as _,
};
use paxos_kv::transport::{Inbound as _, Outbox as _, Outboxes as _, Sender as _, keep_connected as _};
use paxos_kv::wal::{
    Done as _, Fsync as _, Identity as _, Log as _, LogWrite as _, Recovered as _, WalError as _,
    Writer as _, synced_bytes as _,
};
use tribunal::adapter::null::Null as _;
use tribunal::adapter::paxos_kv_grpc::PaxosKv as _;
use tribunal::adapter::paxos_kv_http::PaxosKvHttp as _;
use tribunal::adapter::{
    Adapter as _, Claim as _, Looker as _, Node as _, Peer as _, Session as _, Wanted as _,
};
use tribunal::agent::clock::{
    ClockError as _, keep_tree as _, measure as _, measure_tree as _, raw_calls as _, raw_calls_of_tree as _,
    reachable as _, set_offset as _, set_tree as _,
};
use tribunal::agent::disk::undo::{Log as _, Pre as _, SECTOR as _, Ticket as _, Undo as _};
use tribunal::agent::disk::{Disk as _, DiskStats as _, Loss as _, Troubles as _};
use tribunal::agent::{Answer as _, Call as _, Request as _, serve as _};
use tribunal::bugs::{Known as _, find as _, known as _, scenario as _, test_of as _};
use tribunal::clean::{Cleaned as _, clean as _, images as _, sweep as _};
use tribunal::cli::main as _;
use tribunal::clock::Clock as _;
use tribunal::cluster::agents::{Agent as _, shown as _};
use tribunal::cluster::assembly::{Assembly as _, Parts as _};
use tribunal::cluster::children::{Children as _, Place as _};
use tribunal::cluster::clocks::Clocks as _;
use tribunal::cluster::disks::{Disks as _, Folder as _, Loss as _};
use tribunal::cluster::docker::compose::DATA_IS_ITS_OWN as _;
use tribunal::cluster::docker::containers::{Container as _, Containers as _};
use tribunal::cluster::docker::engine::{BUILDING as _, answers as _, docker as _};
use tribunal::cluster::docker::image::{RECIPE as _, REPOSITORY as _, build as _, of_program as _};
use tribunal::cluster::docker::{OWNER as _, PROGRAM as _, RUN as _, prepare as _, remove as _};
use tribunal::cluster::external::External as _;
use tribunal::cluster::firewall::rules::{
    ANSWERS as _, ANSWERS_SUFFIX as _, Clients as _, Rules as _, add as _, answers as _, counters as _,
    of as _,
};
use tribunal::cluster::firewall::shaping::{COPIES as _, Shaping as _, handle as _};
use tribunal::cluster::firewall::{Doors as _, Firewall as _, Spot as _};
use tribunal::cluster::netns::{INTERFACE as _, PREFIX as _, SUBNETS as _, namespace as _, prepare as _};
use tribunal::cluster::network::Network as _;
use tribunal::cluster::ports::{Claim as _, claim as _, claim_any as _};
use tribunal::cluster::process::prepare as _;
use tribunal::cluster::processes::{NO_COMMAND as _, Processes as _};
use tribunal::cluster::proxy::{LinkState as _, Net as _};
use tribunal::cluster::spawner::spawn as _;
use tribunal::cluster::ssh::host::{Host as _, Login as _, PLACES as _};
use tribunal::cluster::ssh::prepare as _;
use tribunal::cluster::ssh::processes::{Remote as _, RemoteProcesses as _};
use tribunal::cluster::surroundings::Surroundings as _;
use tribunal::cluster::timer::sleep_until as _;
use tribunal::cluster::{Defendant as _, Part as _, Surroundings as _};
use tribunal::doctor::{Answer as _, Kind as _, examine as _, refusal as _, table as _};
use tribunal::exit::{BAD_ARGUMENTS as _, FAILED as _, INVALID as _, UNKNOWN as _, VALID as _, of as _};
use tribunal::guards::{Evidence as _, LONG_ENOUGH as _, guards as _};
use tribunal::journal::{Counts as _, Journal as _, Watch as _, Writer as _, append_observed as _};
use tribunal::judge::{
    Results as _, Tallies as _, bounded as _, checker as _, history_file as _, judge as _, note_cut as _,
    note_torn as _, note_what_still_holds as _, read_any as _, read_history as _, reading as _,
};
use tribunal::logs::{LogsSpec as _, record as _};
use tribunal::machine::{
    clocks as _, clocks_are_known as _, copying as _, docker as _, fuse as _, losing as _, namespaces as _,
    path as _, program as _, programs as _, quiet as _, resetting as _, root as _, scheduler as _, ssh as _,
};
use tribunal::node_watch::NodeWatch as _;
use tribunal::objectives::{NAME as _, objectives as _};
use tribunal::owner::{
    Claim as _, Life as _, Owner as _, Record as _, folder as _, forget as _, fresh_run as _, is_run as _,
    life_of as _, records as _,
};
use tribunal::plan::{ClientPlan as _, TestPlan as _, stream as _};
use tribunal::progress::{Faults as _, Progress as _, of_work as _};
use tribunal::report::draw as _;
use tribunal::report::html::{check as _, render as _};
use tribunal::report::junit::render as _;
use tribunal::report::text::{render as _, verdict as _, word as _};
use tribunal::run::{
    Leader as _, LinkDelay as _, NoProgress as _, Record as _, Trial as _, refuse_unspoken as _, run as _,
};
use tribunal::scenario::diagnostic::{Diagnostic as _, did_you_mean as _};
use tribunal::scenario::{
    Bounds as _, ClusterSpec as _, Fsync as _, Load as _, NemesisSpec as _, Objectives as _, On as _,
    Protocol as _, Scenario as _, TESTS as _,
};
use tribunal::sim::faults::refusal as _;
use tribunal::sim::seeds::{Summary as _, run as _};
use tribunal::sim::shrink::{Case as _, Shrunk as _, Size as _, TRIALS_MAX as _, shrink as _, yaml as _};
use tribunal::sim::{
    INVARIANTS as _, Judged as _, PROGRESS as _, Run as _, bytes as _, judge as _, refusal as _,
    simulate as _,
};
use tribunal::store::Store as _;
use tribunal::trial::{
    Options as _, Refused as _, drive_null as _, fresh_seed as _, put_on_trial as _, try_bundled as _,
};
use tribunal::worker::{
    Arrivals as _, FINAL as _, Lateness as _, SAMPLE as _, Shared as _, each_kind as _, final_reads as _,
    load as _, sample as _,
};
use tribunal::{
    Adapter as _, Claim as _, Client as _, Looker as _, Node as _, NodeState as _, Op as _, Options as _,
    Outcome as _, Results as _, Ret as _, Scenario as _, Served as _, Session as _, Validity as _,
    Value as _, Wanted as _, async_trait as _, put_on_trial as _,
};
use workloads::client::{Client as _, Outcome as _, Served as _};
use workloads::convergence::Convergence as _;
use workloads::generator::Generator as _;
use workloads::pace::Pace as _;
use workloads::register::Register as _;
use workloads::{
    Client as _, Convergence as _, Generator as _, Mix as _, Outcome as _, Pace as _, Register as _,
    Served as _, WORKLOADS as _, WorkloadSpec as _,
};
