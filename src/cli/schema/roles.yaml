# The definitions of roles, probes and faults that are commands; see definitions.yaml.

commands: {anyOf: [{$ref: "#/definitions/command"}, {type: array, items: {$ref: "#/definitions/command"}}]}
words: {type: [array, "null"], items: {$ref: "#/definitions/scalar"}}
texts: {type: [object, "null"], additionalProperties: {$ref: "#/definitions/scalar"}}
probe: {anyOf: [{$ref: "#/definitions/request"}, {$ref: "#/definitions/command-probe"}, {$ref: "#/definitions/log-probe"}, {enum: [client, null]}]}

role:
  properties:
    nodes: {description: "The number of its nodes. Default: 1.", type: integer, minimum: 1, maximum: 50}
    clients: {description: Whether clients talk to it., type: boolean}
    quorum: {description: Whether a majority of its nodes is enough to serve., type: boolean}
    ports: {description: "The names of a node's ports. Clients and probes use the last.", $ref: "#/definitions/words"}
    start: {description: "The command of a node, or several that run side by side.", $ref: "#/definitions/commands"}
    embedded: {description: "In place of `start`: a program that gets the operations as lines of JSON.", $ref: "#/definitions/words"}
    shared-directory: {description: Whether its nodes use the directory that all roles with this key share., type: boolean}
    env: {description: Variables to add to the environment of its nodes., $ref: "#/definitions/texts"}
    files: {description: "Files to create in a node's empty data directory, by name.", $ref: "#/definitions/texts"}
    before: {description: "Commands that run once, while a node's data directory is empty. They run in the working directory, like `start`; `{{ node.data }}` is the data directory.", $ref: "#/definitions/commands"}
    user: {description: The user that its nodes run as if the tester is root., type: string}
    image: {description: The image of its containers., type: string}
    at: {description: The addresses of nodes that are already running., type: array, items: {type: string}}
    ready: {description: "The readiness probe. Default: the node accepts a connection.", $ref: "#/definitions/probe"}
    leader: {description: The probe for whether a node is the leader., $ref: "#/definitions/probe"}
    promote: {description: What promotes a node to leader., $ref: "#/definitions/probe"}
    agreement: {description: "The probe for a replica's position and digest.", $ref: "#/definitions/probe"}
    version: {description: A command that prints the version of its program., $ref: "#/definitions/words"}

command-probe:
  required: [run]
  properties:
    run: {description: A command that runs on the tester's machine., $ref: "#/definitions/words"}
    ok: {description: "An expression over `status` and `body` for success. Default: exit code 0."}
    claims: {description: "An expression for whether the node leads. Default: the command succeeds."}
    rank: {description: An expression for the node's term.}
    position: {description: "In `agreement`: an expression for how far the replica has come."}
    digest: {description: "In `agreement`: an expression for a hash of its state at that position."}

log-probe:
  required: [log]
  properties:
    log: {description: A regular expression for the line that a node logs once it is ready., type: string}

command-fault:
  required: [do]
  properties:
    doc: {description: A one-line description., type: string}
    do: {description: The command that starts the fault., $ref: "#/definitions/words"}
    undo: {description: The command that ends it., $ref: "#/definitions/words"}
    seen: {description: A command that exits with 0 while the fault is in effect., $ref: "#/definitions/words"}
    timeout: {description: "The time limit of each command. Default: 10s.", $ref: "#/definitions/duration"}
    takes-down: {description: "Whether targets may stop serving or exit. Default: true.", type: boolean}
    options: {description: "The options that a plan may set, with their defaults.", type: object}

# Without roles and faults of the system's own, a plan can use only the names that this schema lists.
known-names:
  if:
    anyOf:
      - {required: [system], properties: {system: {type: object, anyOf: [{required: [roles]}, {required: [faults]}, {required: ["<<"]}]}}}
      - {required: [cluster], properties: {cluster: {type: object, anyOf: [{required: [compose]}, {required: ["<<"]}]}}}
  else:
    properties:
      nemesis:
        if: {type: string}
        then: {$ref: "#/definitions/plan-name"}
        items: {$ref: "#/definitions/plan-name"}
        properties:
          steps: {items: {properties: {do: {$ref: "#/definitions/known-fault"}}}}
          lanes: {items: {properties: {faults: {items: {$ref: "#/definitions/known-fault"}}}}}
known-fault:
  allOf:
    - properties:
        fault: {$ref: "#/definitions/fault-name"}
        target: {anyOf: [{$ref: "#/definitions/target"}, {$ref: "#/definitions/node-names"}]}
        peers: {anyOf: [{$ref: "#/definitions/target"}, {$ref: "#/definitions/node-names"}, {type: "null"}]}
