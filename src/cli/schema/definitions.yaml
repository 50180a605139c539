# The fixed definitions of the test file's JSON Schema. schema.rs adds names, aliases and merge keys,
# and closes every definition that has `properties` to other keys.
scalar: {type: [string, number, boolean]}
template: {type: string, pattern: '\{[{%]'}
file: {type: string, pattern: '[/.]|^-$'}
command: {type: array, items: {type: [string, number]}}
port: {type: integer, minimum: 0, maximum: 65535}
probability: {type: number, minimum: 0, maximum: 1}
node-names: {type: string, pattern: '^ *(n[0-9]+|[0-9]+[a-z]{2}-(leader|follower))( *, *(n[0-9]+|[0-9]+[a-z]{2}-(leader|follower)))* *$'}
directed-link: {type: string, pattern: '.>.'}
system-or-file: {anyOf: [{$ref: "#/definitions/system-name"}, {$ref: "#/definitions/file"}]}

test:
  allOf: [{$ref: "#/definitions/known-names"}]
  properties:
    name:
      description: "The test's name, and its directory in the store. Default: the file's name."
      $ref: "#/definitions/scalar"
    doc:
      description: A one-line description.
      $ref: "#/definitions/scalar"
    workload:
      description: The operations that clients invoke, and their checkers.
      anyOf: [{$ref: "#/definitions/workload-name"}, {$ref: "#/definitions/workload"}]
    system:
      description: The system under test.
      anyOf: [{$ref: "#/definitions/system-name"}, {$ref: "#/definitions/system-section"}]
    cluster:
      description: Where the nodes run, and how many there are.
      anyOf: [{$ref: "#/definitions/cluster"}, {type: "null"}]
    load:
      description: Clients, request rate and duration.
      anyOf: [{$ref: "#/definitions/load"}, {type: "null"}]
    nemesis:
      description: "The fault plan: a name, a file, a list of those, or an inline plan."
      anyOf: [{$ref: "#/definitions/plan-name"}, {type: string}, {type: array, items: {anyOf: [{$ref: "#/definitions/plan-name"}, {type: string}]}}, {$ref: "#/definitions/plan"}]
    drawn-plan:
      description: "The plan was drawn at random, so a pass needs only one of its faults to take effect. Stored runs of `any` have it."
      type: boolean
    recover-from:
      description: The directory of a crash image, relative to this file. The run recovers from it, and has no load and no faults.
      type: [string, "null"]
    working-directory:
      description: Where a stored test was run from. Its files are looked up there if the current directory has none of them.
      type: [string, "null"]
    objectives:
      description: Performance and availability objectives. A missed one gives exit code 3.
      anyOf: [{$ref: "#/definitions/objectives"}, {type: "null"}]
    matrix:
      description: Values of which `tribunal run` tests every combination.
      anyOf: [{$ref: "#/definitions/matrix"}, {type: "null"}]
    ignore:
      description: Anomalies about nodes that make a run unknown instead of invalid.
      type: [array, "null"]
      items: {enum: [crashed, does-not-recover, does-not-restart]}
    fail-fast:
      description: End the run at the first linearizability violation.
      type: boolean
    online:
      description: Check linearizability during the run, for histories that exceed memory.
      type: boolean
    logs:
      description: Patterns that must not appear in the nodes' logs.
      anyOf: [{$ref: "#/definitions/logs"}, {type: "null"}]
    seed:
      description: "The seed of the fault schedule and the workload. Default: random."
      type: [integer, "null"]
      minimum: 0
    bounds:
      description: Time and size limits of the run's phases.
      anyOf: [{$ref: "#/definitions/bounds"}, {type: "null"}]

bundled:
  properties:
    name:
      description: The system's name.
      $ref: "#/definitions/system-name"
    interface:
      description: The API that clients use.
      enum: [grpc, http]
    protocol:
      description: The replication protocol.
      $ref: "#/definitions/protocol"
    fsync:
      description: When the log is synced to disk.
      $ref: "#/definitions/fsync"
    bug:
      description: A bug to inject.
      anyOf: [{$ref: "#/definitions/bug-name"}, {type: "null"}]
    learners:
      description: The number of additional non-voting nodes.
      type: integer
      minimum: 0
    lies:
      description: Byzantine behaviours, by node name.
      type: [object, "null"]
      additionalProperties: {$ref: "#/definitions/behaviour"}
    heartbeat:
      description: The leader's heartbeat interval.
      $ref: "#/definitions/duration"
    lease:
      description: The duration of a leader's lease.
      $ref: "#/definitions/duration"
    election:
      description: The election timeout.
      $ref: "#/definitions/range"
    snapshot-every:
      description: Applied entries between snapshots; 0 for no snapshots.
      type: integer
      minimum: 0
    keep:
      description: The minimum number of log slots kept after a snapshot.
      type: integer
      minimum: 0
    groups:
      description: The number of shards (multi-paxos).
      type: [integer, "null"]
      minimum: 0
    style:
      description: The protocol of cross-shard transactions.
      anyOf: [{$ref: "#/definitions/style"}, {type: "null"}]
    copies:
      description: "The replication factor (eventual). Default: all nodes."
      type: [integer, "null"]
      minimum: 0
    repair:
      description: How replicas converge (eventual).
      type: [array, "null"]
      items: {$ref: "#/definitions/repair"}
    sync:
      description: The anti-entropy interval (eventual).
      anyOf: [{$ref: "#/definitions/duration"}, {type: "null"}]
    stamps:
      description: How writes get their timestamps (eventual).
      anyOf: [{$ref: "#/definitions/timestamps"}, {type: "null"}]
    write-level:
      description: The consistency level of writes (eventual).
      anyOf: [{$ref: "#/definitions/level"}, {type: "null"}]
    read-level:
      description: The consistency level of reads (eventual).
      anyOf: [{$ref: "#/definitions/level"}, {type: "null"}]
    roaming:
      description: Clients that may fail over switch nodes on every request (eventual).
      type: [boolean, "null"]
    forgetful:
      description: Clients do not send the newest timestamp that they have seen (eventual).
      type: [boolean, "null"]
    claims:
      description: The consistency model to check.
      anyOf: [{$ref: "#/definitions/claim"}, {type: "null"}]

registered:
  properties:
    name:
      description: The system's name.
      $ref: "#/definitions/system-name"
    settings:
      description: The system's settings.
      type: [object, "null"]
    claims:
      description: The consistency model to check.
      anyOf: [{$ref: "#/definitions/claim"}, {type: "null"}]
    own-claim:
      description: The system's default consistency model, as recorded in a stored test.
      anyOf: [{$ref: "#/definitions/claim"}, {type: "null"}]
    failover:
      description: The longest time that a healthy system needs to replace its leader.
      anyOf: [{$ref: "#/definitions/duration"}, {type: "null"}]
    allow-side-effects:
      description: Whether the test uses the keys 0, 1, 2 and so on, although they may be your own records.
      type: boolean
    has-records:
      description: Whether random keys of ten digits may hold records before a run. Those keys are then left out.
      type: boolean

declared:
  properties:
    name:
      description: A built-in system, or any name for a system that this section declares.
      anyOf: [{$ref: "#/definitions/system-name"}, {$ref: "#/definitions/scalar"}]
    doc:
      description: A one-line description.
      $ref: "#/definitions/scalar"
    path:
      description: A directory that is searched for programs first.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    claims:
      description: The consistency model to check.
      anyOf: [{anyOf: [{$ref: "#/definitions/claim"}, {type: "null"}]}, {$ref: "#/definitions/template"}]
    user:
      description: The user that nodes run as if the tester is root.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    failover:
      description: The longest time that a healthy system needs to replace its leader.
      $ref: "#/definitions/duration"
    tolerates:
      description: The kinds of faults under which its claims hold. Others are not injected.
      type: array
      items: {type: string}
    error-statuses:
      description: "The HTTP statuses that `explore` and `with: any` inject between nodes. Default: all but 403."
      type: [array, "null"]
      items: {enum: [403, 429, 500, 502, 503, 504]}
    allow-side-effects:
      description: Whether the test may change your own data. It then uses the keys 0, 1, 2 and so on, and a built-in client skips its checks of a running server.
      type: boolean
    has-records:
      description: Whether random keys of ten digits may hold records before a run. Those keys are then left out.
      type: boolean
    shares-nothing:
      description: Whether it uses only the ports and directories that a run gives it, so that `explore` may run several clusters at once.
      type: boolean
    max-damaged-nodes:
      description: How many nodes may lose or corrupt their data in one run.
      type: integer
      minimum: 0
    settings:
      description: Values for templates and clients, including login and TLS.
      type: [object, "null"]
    ports:
      description: The names of a node's ports. Clients use the last.
      type: array
      items: {$ref: "#/definitions/scalar"}
    start:
      description: The command of a node, or several that run side by side.
      anyOf: [{$ref: "#/definitions/command"}, {type: array, items: {$ref: "#/definitions/command"}}]
    env:
      description: Variables to add to the environment of every node.
      type: [object, "null"]
      additionalProperties: {$ref: "#/definitions/scalar"}
    roles:
      description: Groups of nodes that run different programs, by name.
      type: object
      additionalProperties: {anyOf: [{$ref: "#/definitions/role"}, {type: "null"}]}
    init:
      description: Commands or requests that run once when all nodes listen, or `client`.
      anyOf: [{$ref: "#/definitions/commands"}, {$ref: "#/definitions/request"}, {type: array, items: {anyOf: [{$ref: "#/definitions/command"}, {$ref: "#/definitions/request"}]}}, {enum: [client, null]}]
    settled:
      description: Probes that hold once no asynchronous work is left. They are polled before the final reads.
      anyOf: [{$ref: "#/definitions/probe"}, {type: array, minItems: 1, items: {$ref: "#/definitions/probe"}}]
    session:
      description: The requests that log a client in. They are sent again when its login has expired.
      anyOf: [{$ref: "#/definitions/requests"}, {type: "null"}]
    sql: {description: Makes the clients send SQL., $ref: "#/definitions/sql"}
    logged-out:
      description: "An expression for the responses that ask for another login, beside 401 and a redirect to the login page."
    faults:
      description: Faults that are commands, by name.
      type: [object, "null"]
      additionalProperties: {$ref: "#/definitions/command-fault"}
    files:
      description: Files to create in a node's empty data directory, by name.
      type: [object, "null"]
      additionalProperties: {$ref: "#/definitions/scalar"}
    before:
      description: "Commands that run once, while a node's data directory is empty. They run in the working directory, like `start`; `{{ node.data }}` is the data directory."
      anyOf: [{$ref: "#/definitions/command"}, {type: array, items: {$ref: "#/definitions/command"}}]
    at:
      description: The addresses of nodes that are already running.
      type: [array, "null"]
      items: {type: string}
    ready:
      description: "The readiness probe. Default: the node accepts a connection."
      $ref: "#/definitions/probe"
    leader:
      description: The probe for whether a node is the leader.
      $ref: "#/definitions/probe"
    agreement:
      description: The probe for a replica's position and digest. Replicas must have equal digests at equal positions.
      $ref: "#/definitions/probe"
    vary:
      description: The values that `explore` may give to each of these settings. They must not change any guarantee.
      type: [object, "null"]
      additionalProperties: {type: array, minItems: 1}
    promote:
      description: What promotes a node to leader.
      $ref: "#/definitions/probe"
    http:
      description: What all HTTP requests have in common.
      anyOf: [{$ref: "#/definitions/http"}, {type: "null"}]
    grpc:
      description: What all gRPC calls have in common.
      anyOf: [{$ref: "#/definitions/grpc"}, {type: "null"}]
    fail:
      description: An expression that is true for responses to operations that had no effect.
    refuses:
      description: The reason why some nodes refuse requests by design.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    client:
      description: The command of a client program.
      type: [array, "null"]
      items: {$ref: "#/definitions/scalar"}
    embedded:
      description: The command of a program that opens an embedded engine. It gets the operations as lines of JSON.
      type: [array, "null"]
      items: {$ref: "#/definitions/scalar"}
    shared-directory:
      description: Whether all nodes have the same data directory.
      type: [boolean, "null"]
    operations:
      description: "The operations that the client or embedded program supports. Default: read, write, cas."
      type: [array, "null"]
      items: {type: string}
    version:
      description: A command that prints the system's version.
      type: [array, "null"]
      items: {$ref: "#/definitions/scalar"}

http:
  properties:
    port:
      description: "The name of the port. Default: the last of `ports`."
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    tls:
      description: TLS, with true for the machine's CA certificates.
      anyOf: [{$ref: "#/definitions/tls"}, {type: boolean}]
    headers:
      description: Headers of every request, as templates.
      type: [object, "null"]
      additionalProperties: {$ref: "#/definitions/scalar"}
    cookies:
      description: Whether each client has a cookie jar.
      type: boolean

sql:
  description: The dialect and the statements of the SQL client.
  properties:
    dialect: {description: The protocol and the SQL of the server., enum: [postgres, postgresql, mysql, mariadb, null]}
    forms: {description: "The forms of statements to draw from [default: all].", type: [array, "null"], items: {$ref: "#/definitions/sql-form"}}
    exclude: {description: Forms that are never used., type: array, items: {$ref: "#/definitions/sql-form"}}
    pause: {description: The longest pause between two statements., $ref: "#/definitions/duration"}
    statements:
      description: Statements that replace the built-in ones, by name.
      type: object
      propertyNames:
        enum: [connect, is-replica, create, drop, begin, lock-timeout, commit, rollback, savepoint, rollback-to-savepoint,
          release-savepoint, read, read-range, read-locked, insert, delete, cas, update-set, update-append, update-add,
          upsert-set, upsert-append, upsert-add]
      additionalProperties: {type: [string, array], items: {type: string}}
    conflicts:
      description: Further error codes with which the server aborts a transaction for a conflict.
      type: [string, integer, array]
      items: {type: [string, integer]}
    engine: {description: "MySQL's storage engine [default: InnoDB], or PostgreSQL's table access method.", type: [string, "null"]}
    schema: {description: "The PostgreSQL schema of the run's table.", type: [string, "null"]}
    options: {description: "PostgreSQL's startup parameter `options`, such as -c jit=off.", type: [string, "null"]}
    channel-binding: {description: Whether a PostgreSQL login must be bound to its TLS connection., type: boolean}

sql-form:
  enum: [upsert, update-insert, delete-insert, primary-key, secondary-index, unprepared, prepared, savepoint, range-read, pause]

grpc:
  required: [proto]
  properties:
    proto:
      description: The .proto file of the services.
      type: string
    include:
      description: Directories in which imports are looked up.
      type: [array, "null"]
      items: {type: string}
    port:
      description: "The name of the port. Default: the last of `ports`."
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    tls:
      description: TLS, with true for the machine's CA certificates.
      anyOf: [{$ref: "#/definitions/tls"}, {type: boolean}]
    metadata:
      description: Metadata of every call, as templates.
      type: [object, "null"]
      additionalProperties: {$ref: "#/definitions/scalar"}

tls:
  properties:
    ca:
      description: A PEM file with the CA certificates to trust.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    cert:
      description: A PEM file with the client certificate.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    key:
      description: A PEM file with its private key.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    server-name:
      description: "The name that server certificates must have. Default: the node's host."
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]

requests:
  anyOf: [{$ref: "#/definitions/request"}, {type: array, minItems: 1, items: {$ref: "#/definitions/request"}}]

repeat:
  properties:
    until:
      description: An expression that is true once the task has ended.
    next:
      description: An expression for the URL of the next page, or for the value of `{{ next }}` in its request.
    items:
      description: An expression for the entries of one page. `value` then has those of all pages as `items`.

request:
  properties:
    if:
      description: An expression for whether this request is sent.
    get:
      description: The path of a GET request, as a template.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    post:
      description: The path of a POST request, as a template.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    put:
      description: The path of a PUT request, as a template.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    delete:
      description: The path of a DELETE request, as a template.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    patch:
      description: The path of a PATCH request, as a template.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    head:
      description: The path of a HEAD request, as a template.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    options:
      description: The path of an OPTIONS request, as a template.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    method:
      description: Any HTTP method, with `path`.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    path:
      description: The path for `method`, as a template.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    call:
      description: A unary gRPC method, as package.Service/Method.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    message:
      description: The gRPC request message, whose strings are templates.
    metadata:
      description: gRPC metadata, as templates.
      type: [object, "null"]
      additionalProperties: {$ref: "#/definitions/scalar"}
    safe:
      description: Whether this request changes nothing, if its method does not tell.
      type: [boolean, "null"]
    keep:
      description: Expressions whose values later requests and operations can use, by name.
      type: [object, "null"]
    repeat:
      description: Polls a task with `until`, or follows the pages of a list with `next`.
      anyOf: [{$ref: "#/definitions/repeat"}, {type: "null"}]
    done:
      description: An expression for whether the operation ends with this request.
    headers:
      description: Request headers, as templates.
      type: [object, "null"]
      additionalProperties: {$ref: "#/definitions/scalar"}
    form:
      description: The fields of a URL-encoded form, with templates.
      type: [object, "null"]
    json:
      description: A JSON body whose strings are templates.
    body:
      description: A text body, as a template.
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    ok:
      description: "An expression that is true for success. Default: status 200, 201 or 204."
    fail:
      description: An expression that is true if the operation had no effect.
    value:
      description: An expression for the operation's result.
    swapped:
      description: An expression for whether a cas replaced the value.
    found:
      description: An expression for the value that a cas found.
    claims:
      description: "In `leader`: an expression for whether the node is the leader."
    rank:
      description: "In `leader`: an expression for the node's term. The highest wins."
    position:
      description: "In `agreement`: an expression for how far the replica has come."
    digest:
      description: "In `agreement`: an expression for a hash of its state at that position."

cluster:
  properties:
    "on":
      description: Where the nodes run.
      $ref: "#/definitions/environment"
    nodes:
      description: The number of nodes.
      type: integer
      minimum: 0
    base-port:
      description: "The first port of the nodes. Default: free ports."
      anyOf: [{$ref: "#/definitions/port"}, {type: "null"}]
    image:
      description: The image of the nodes (docker, kubernetes).
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    compose:
      description: A Compose file whose services are the nodes (docker).
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    services:
      description: The Compose services that are nodes, in order.
      type: [array, "null"]
      items: {$ref: "#/definitions/scalar"}
    ports:
      description: Fixed port numbers, by port name.
      type: [object, "null"]
      additionalProperties: {$ref: "#/definitions/port"}
    hosts:
      description: One user@host:port for each node (ssh).
      type: [array, "null"]
      items: {type: string}
    ssh-key:
      description: The private key (ssh).
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    ssh-options:
      description: OpenSSH options, as for -o.
      type: [array, "null"]
      items: {type: string}
    context:
      description: The kubeconfig context (kubernetes).
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    namespace:
      description: The namespace (kubernetes).
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    tribunal-image:
      description: An image with Tribunal, iptables and iproute2 (kubernetes, compose).
      anyOf: [{$ref: "#/definitions/scalar"}, {type: "null"}]
    attach:
      description: The label selector of existing pods, or one for each role (kubernetes).
      type: [string, object, "null"]
      additionalProperties: {type: string}
    container:
      description: The container of those pods that runs the node, or one for each role (kubernetes).
      type: [string, object, "null"]
      additionalProperties: {type: string}
    relay:
      description: "Whether clients go through a relay. Default: if the nodes' addresses are out of reach (kubernetes, compose)."
      type: [boolean, "null"]
    set-up:
      description: The one-shot services, such as a migration, that must succeed before the test begins (compose).
      type: array
      items: {$ref: "#/definitions/scalar"}
    shared:
      description: The paths, volumes, networks and keys that the run may share with your own systems (compose).
      type: array
      items: {$ref: "#/definitions/scalar"}
    empty:
      description: The paths, volumes and networks that the run replaces with empty ones (compose).
      type: array
      items: {$ref: "#/definitions/scalar"}
    host-ports:
      description: "Whether the services publish their ports on the host. Default: true (compose)."
      type: [boolean, "null"]
    proxy-peers:
      description: Without seccomp, whether the nodes of one role get proxies' addresses for each other, so that they can be partitioned.
      type: boolean

load:
  properties:
    clients:
      description: The number of concurrent clients.
      type: integer
      minimum: 0
    rate:
      description: Operations per second over all clients; 0 for a closed loop.
      type: number
      minimum: 0
    pace:
      description: The distribution of arrivals.
      enum: [constant, poisson]
    time-limit:
      description: The duration of load and faults.
      $ref: "#/definitions/duration"
    op-timeout:
      description: After this time an operation's outcome is recorded as unknown.
      $ref: "#/definitions/duration"
    attempt-timeout:
      description: The timeout of one attempt, if there are retries.
      $ref: "#/definitions/duration"
    retries:
      description: How often a client retries an operation.
      type: integer
      minimum: 0
    all-fail-over:
      description: Whether every client turns to another node after an error, instead of half of them.
      type: boolean
    sessions:
      description: Whether requests carry an id for deduplication.
      type: boolean
    max-wait:
      description: An arrival that waits this long for a free client is dropped and counted.
      $ref: "#/definitions/duration"

objectives:
  properties:
    converge-within:
      description: The time for replicas to converge after faults and writes end.
      anyOf: [{$ref: "#/definitions/duration"}, {type: "null"}]
    availability:
      description: Limits on unavailability.
      anyOf: [{$ref: "#/definitions/availability"}, {type: "null"}]
    recovery:
      description: Limits on what each fault or surge does to the rate of successes.
      anyOf: [{$ref: "#/definitions/recovery"}, {type: "null"}]
    latency:
      description: Limits on latency percentiles.
      type: [array, "null"]
      items: {$ref: "#/definitions/latency"}
    answers-per-second:
      description: The minimum throughput, in successful operations per second.
      type: [number, "null"]
      minimum: 0
    messages-per-operation:
      description: The maximum mean number of messages between nodes per operation.
      type: [number, "null"]
      minimum: 0

availability:
  properties:
    max-gap:
      description: The longest time without a successful operation.
      anyOf: [{$ref: "#/definitions/duration-with-unit"}, {type: "null"}]
    recover-within:
      description: The recovery time after each fault is healed.
      anyOf: [{$ref: "#/definitions/duration-with-unit"}, {type: "null"}]
    recover-after:
      description: The recovery time, by kind of fault.
      type: [object, "null"]
      additionalProperties: {$ref: "#/definitions/duration-with-unit"}

recovery:
  properties:
    throughput-within:
      description: The time after each fault until the rate of successes is back.
      anyOf: [{$ref: "#/definitions/duration"}, {type: "null"}]
    max-drop:
      description: The largest fraction of the rate of successes that a fault may cost, such as 0.5.
      type: [number, "null"]
      exclusiveMinimum: 0
      exclusiveMaximum: 1

latency:
  properties:
    operation:
      description: "The operation, or `stable` for the elements of a set. Default: all."
      type: [string, "null"]
    path:
      description: "The request path, such as 1-rtt. Default: all."
      type: [string, "null"]
    faults:
      description: Only operations without, or with, an active fault.
      anyOf: [{enum: [none, in-force]}, {type: "null"}]
    from:
      description: Measure from the scheduled time (corrected for coordinated omission) or from the invocation.
      enum: [intended, call]
    p50:
      description: The limit for the median.
      anyOf: [{$ref: "#/definitions/duration-with-unit"}, {type: "null"}]
    p90:
      description: The limit for the 90th percentile.
      anyOf: [{$ref: "#/definitions/duration-with-unit"}, {type: "null"}]
    p99:
      description: The limit for the 99th percentile.
      anyOf: [{$ref: "#/definitions/duration-with-unit"}, {type: "null"}]
    p999:
      description: The limit for the 99.9th percentile.
      anyOf: [{$ref: "#/definitions/duration-with-unit"}, {type: "null"}]
    max:
      description: The limit for every operation.
      anyOf: [{$ref: "#/definitions/duration-with-unit"}, {type: "null"}]

matrix:
  properties:
    system:
      description: "Systems: names or files."
      type: [array, "null"]
      items: {$ref: "#/definitions/system-or-file"}
    protocol:
      description: Protocols of the bundled cluster.
      type: [array, "null"]
      items: {$ref: "#/definitions/protocol"}
    nemesis:
      description: "Fault plans: names or files."
      type: [array, "null"]
      items: {$ref: "#/definitions/plan-name"}
    nodes:
      description: Cluster sizes.
      type: [array, "null"]
      items: {type: integer, minimum: 0}

logs:
  properties:
    patterns:
      description: "Regular expressions for forbidden lines. Default: panics and crashes."
      type: [array, "null"]
      items: {$ref: "#/definitions/scalar"}
    ignore:
      description: Regular expressions for lines that are allowed anyway.
      type: [array, "null"]
      items: {$ref: "#/definitions/scalar"}

bounds:
  properties:
    set-up:
      description: The time for all nodes to become ready.
      $ref: "#/definitions/duration"
    heal:
      description: The time for all nodes to become ready after the faults.
      $ref: "#/definitions/duration"
    fixed:
      description: On Kubernetes, the bounds that are not extended although they have their default value. Stored tests have it.
      type: [array, "null"]
      items: {enum: [set-up, heal]}
    settle:
      description: "The time for the `settled` probes to hold, and then for a missing effect to arrive before it counts as lost. Default: 3m."
      anyOf: [{$ref: "#/definitions/duration"}, {type: "null"}]
    final-reads:
      description: The time for the final reads.
      $ref: "#/definitions/duration"
    stand-still:
      description: How long replicas must be stable and different to count as diverged.
      $ref: "#/definitions/duration"
    check:
      description: The time for checking.
      $ref: "#/definitions/duration"
    check-memory-mb:
      description: The checkers' memory, in MiB.
      type: integer
      minimum: 0
    copy-mb:
      description: The most that is copied of the bind mounts of a Compose file, in MiB.
      type: [integer, "null"]
      minimum: 0
    store-mb:
      description: Disk space for the history and the logs, in MiB.
      type: integer
      minimum: 0

plan:
  properties:
    doc:
      description: A one-line description.
      $ref: "#/definitions/scalar"
    start-after:
      description: No lane starts before this time.
      $ref: "#/definitions/duration"
    links:
      description: The behaviour of every link between nodes throughout the run.
      anyOf: [{$ref: "#/definitions/link"}, {type: "null"}]
    lanes:
      description: Sequences of random faults. Lanes run concurrently.
      type: [array, "null"]
      items: {$ref: "#/definitions/lane"}
    steps:
      description: Faults at fixed times.
      type: [array, "null"]
      items: {$ref: "#/definitions/step"}
    repeat-every:
      description: The period at which the steps repeat; 0 for once.
      $ref: "#/definitions/duration"
    one-at-a-time:
      description: Delay each fault until the previous one has healed.
      type: boolean
    rounds:
      description: Run the steps in rounds that follow the cluster's leaders and its recovery.
      anyOf: [{$ref: "#/definitions/rounds"}, {type: "null"}]

rounds:
  properties:
    count: {description: "The number of rounds. Default: 1.", type: integer, minimum: 1, maximum: 1000}
    vary: {description: Later rounds multiply or divide each interval by up to this factor., type: number, minimum: 1, maximum: 10}
    in-turn: {description: Each round moves every node name on to the next node of its role., type: boolean}
    await-leader:
      description: The times of the plan that stand for the moment at which another node leads.
      type: [array, "null"]
      items: {$ref: "#/definitions/duration"}
    rest: {description: The least load after each round., $ref: "#/definitions/duration"}
    focus:
      description: A time during which the clients that fail over send their requests to one node.
      anyOf: [{$ref: "#/definitions/focus"}, {type: "null"}]

focus:
  required: [node, at, for]
  properties:
    node: {description: "A node, or an alias such as `1st-leader`.", type: string}
    at: {description: The time of the plan at which the clients move., $ref: "#/definitions/duration"}
    for: {description: How long they stay., $ref: "#/definitions/duration"}

lane:
  required: [every, for, faults]
  properties:
    every:
      description: The interval before each fault.
      $ref: "#/definitions/range"
    for:
      description: The duration of each fault.
      $ref: "#/definitions/range"
    faults:
      description: The faults to choose from.
      type: array
      items: {$ref: "#/definitions/fault"}

step:
  required: [at, do]
  if: {properties: {do: {properties: {fault: {enum: [restart, rollout]}}}}}
  else: {anyOf: [{required: [for]}, {required: ["<<"]}]}
  properties:
    at:
      description: The time since the start of the load.
      $ref: "#/definitions/duration"
    for:
      description: The duration of the fault. A restart or a rollout needs none.
      $ref: "#/definitions/duration"
    do:
      description: The fault.
      $ref: "#/definitions/fault"

fault:
  required: [fault]
  properties:
    fault:
      description: The kind of fault, or one of the system's `faults`.
      anyOf: [{$ref: "#/definitions/fault-name"}, {type: string}]
    target:
      description: "The affected nodes. Default: one."
      anyOf: [{$ref: "#/definitions/target"}, {type: string}]
    shape:
      description: The shape of a partition.
      anyOf: [{$ref: "#/definitions/shape"}, {type: "null"}]
    cut:
      description: Links to cut, such as `n1>n2` or `clients>n1`.
      type: [array, "null"]
      items: {$ref: "#/definitions/directed-link"}
    groups:
      description: Groups of nodes; the links between groups are cut.
      type: [array, "null"]
      items: {type: array, items: {type: string}}
    reset:
      description: Reset connections instead of holding their traffic.
      type: boolean
    link:
      description: The behaviour of the affected links.
      anyOf: [{$ref: "#/definitions/link"}, {type: "null"}]
    peers:
      description: Affect only the links between the target and these nodes.
      anyOf: [{anyOf: [{$ref: "#/definitions/target"}, {type: "null"}]}, {type: string}]
    clock:
      description: The clock skew.
      anyOf: [{$ref: "#/definitions/clock"}, {type: "null"}]
    disk:
      description: The behaviour of the disk.
      anyOf: [{$ref: "#/definitions/disk"}, {type: "null"}]
    limit:
      description: The resource limit.
      anyOf: [{$ref: "#/definitions/limit"}, {type: "null"}]
    weight:
      description: How often the fault is chosen, relative to the others in its lane.
      type: integer
      minimum: 0
    file:
      description: "A pattern for the file that `bit-flip` or `truncate` damages. Default: the largest file."
      type: string
    with:
      description: "What the sender sees after `drop-request` or `drop-reply`. Default: reset."
      enum: [reset, close, any, 403, 429, 500, 502, 503, 504]
    rolling:
      description: Restart the targets one after the other, this far apart.
      $ref: "#/definitions/duration"
    set:
      description: The settings that restarted nodes have from then on.
      type: object
    factor:
      description: What a surge multiplies the rate by, or in a closed loop the number of clients.
      type: number
      exclusiveMinimum: 1
      maximum: 1000
    image:
      description: The image that a rollout sets. The original one is restored.
      type: string
    options:
      description: The options of a user-defined fault.
      type: [object, "null"]
    when:
      description: The event at which the fault begins, once its time has come.
      anyOf:
        - {const: crash-point, description: The file system call at which the fewest faults have begun.}
        - {const: message-point, description: The message between nodes at which the fault has begun least often.}
        - {const: leader-change, description: Another node claims to lead.}
        - {$ref: "#/definitions/when"}

when:
  anyOf: [{required: [call]}, {required: [log]}, {required: [request]}, {required: [reply]}]
  dependencies: {log: {maxProperties: 1}}
  properties:
    call:
      description: The class of a system call in the node's data directory.
      enum: [create, write, sync, truncate, rename, unlink, read]
    file:
      description: "The path below the data directory; `*` matches any text, and `#` a number. Default: any."
      type: string
    after:
      description: With `call`, the previous call on that file, or `start` for none. With a message, the statement that a commit follows.
      type: string
    request:
      description: The first words of a request between nodes, such as COMMIT or POST /charges, or its position on its connection.
      type: [string, integer]
    reply:
      description: The same, for the reply to that request.
      type: [string, integer]
    from:
      description: The role or node that sends the request.
      type: string
    to:
      description: The role or node that receives it.
      type: string
    batched:
      description: "Whether every message of a write matches, even in a run where the pattern also matches the main one of a write. Default: false."
      type: boolean
    nth:
      description: "Which matching call or message fires. Default: 1."
      type: integer
      minimum: 1
    hold:
      description: "How long the call is held before the fault. Default: 50ms."
      $ref: "#/definitions/duration"
    log:
      description: A regular expression for a line in a node's log.
      type: string

link:
  properties:
    delay:
      description: The one-way delay.
      $ref: "#/definitions/duration"
    jitter:
      description: The maximum of a uniformly random extra delay.
      $ref: "#/definitions/duration"
    reset-probability:
      description: The probability that a chunk of data resets its connection.
      $ref: "#/definitions/probability"
    bytes-per-second:
      description: The bandwidth; 0 for unlimited.
      type: integer
      minimum: 0
    loss:
      description: The probability that a packet is lost.
      $ref: "#/definitions/probability"
    duplicate:
      description: The probability that a packet is duplicated.
      $ref: "#/definitions/probability"
    reorder:
      description: The probability that a packet overtakes others; needs `delay`.
      $ref: "#/definitions/probability"
    corrupt:
      description: The probability that a packet has a bit flipped.
      $ref: "#/definitions/probability"

clock:
  properties:
    ahead:
      description: How far the clock is ahead.
      $ref: "#/definitions/duration"
    behind:
      description: How far the clock is behind.
      $ref: "#/definitions/duration"
    every:
      description: The time between the jumps of a strobe.
      $ref: "#/definitions/duration"
    rate:
      description: The rate of a drifting clock, in seconds per second.
      type: number
      minimum: 0

disk:
  properties:
    sync-delay:
      description: The extra time that each fsync takes.
      $ref: "#/definitions/duration"
    space-bytes:
      description: The bytes that can still be written before ENOSPC.
      type: [integer, "null"]
      minimum: 0

limit:
  properties:
    cpus:
      description: The number of CPUs, such as 0.1.
      type: number
      minimum: 0
    memory-mb:
      description: Memory in MiB.
      type: integer
      minimum: 0

target:
  anyOf:
    - {const: one, description: "One random node."}
    - {const: leader, description: "The current leader, or each node in turn if none is known."}
    - {const: follower, description: "One random node other than the leader."}
    - {const: bridge, description: "The middle node of an active bridge partition, or a random node."}
    - {const: minority, description: "A random minority of at least one node."}
    - {const: majority, description: "A random smallest majority."}
    - {const: all, description: "All nodes."}

shape:
  anyOf:
    - {const: isolate-one, description: "Isolates the node that `target` names, or a random one."}
    - {const: isolate-leader, description: "Isolates the leader."}
    - {const: isolate-follower, description: "Isolates one follower."}
    - {const: leader-minority, description: "Puts the leader in the largest possible minority."}
    - {const: majority-minority, description: "Separates a random minority from the rest."}
    - {const: halves, description: "Splits the nodes into two halves."}
    - {const: majorities-ring, description: "Every node reaches a different majority; needs five nodes."}
    - {const: bridge, description: "Two halves that are connected through one node."}
    - {const: leader-bridge, description: "A bridge whose middle node is not the leader."}
    - {const: leader-deaf, description: "The leader can send to other nodes but not receive."}
    - {const: leader-mute, description: "The leader can receive from other nodes but not send."}
    - {const: one-way, description: "One random node can only send, or only receive."}
    - {const: clients, description: "Cuts the target off from the clients in both directions."}
    - {const: clients-mute, description: "The target does not receive requests."}
    - {const: clients-deaf, description: "Clients do not receive the target's responses."}
