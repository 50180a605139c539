# The definitions of the section `workload`; see definitions.yaml.

workload:
  if: {required: [operations]}
  else: {properties: {name: {$ref: "#/definitions/workload-name"}}}
  properties:
    name:
      description: The workload, or any label if it declares `operations`.
      type: [string, "null"]
    keys:
      description: The number of keys in use at any time.
      type: integer
      minimum: 0
    ops-per-key:
      description: A key is replaced by a new one after this many operations.
      type: integer
      minimum: 0
    mix:
      description: Relative weights of the operations.
      anyOf: [{$ref: "#/definitions/mix"}, {type: "null"}]
    distribution:
      description: How operations are spread over the keys.
      type: string
      pattern: "^(uniform|zipf(ian)?(:.+)?)$"
    preload:
      description: How many keys outside the checked ones are written before the load.
      type: [integer, "null"]
      minimum: 0
      maximum: 10000000
    expires-after:
      description: How long the system keeps data that is not written again.
      anyOf: [{$ref: "#/definitions/duration"}, {type: "null"}]
    value-size:
      description: Written values are strings of this many bytes, such as 256, 1kB or 4KiB.
      type: [integer, string, "null"]
    read-mode:
      description: The mode that reads request.
      $ref: "#/definitions/read-mode"
    options:
      description: Options of this workload.
      type: [object, "null"]
    model:
      description: The model for linearizability, in place of the workload's.
      anyOf: [{$ref: "#/definitions/model-name"}, {type: "null"}]
    checkers:
      description: Checkers to run in addition to the workload's.
      type: [array, "null"]
      items: {$ref: "#/definitions/checker-name"}
    operations:
      description: Your own operations by name, with a model for each key.
      type: [object, "null"]
      additionalProperties: {anyOf: [{$ref: "#/definitions/operation"}, {type: "null"}]}
    initial:
      description: The first state of each key in the model of `operations`.
    check:
      description: A program that checks the history, which is its last argument and its standard input.
      type: [array, "null"]
      minItems: 1
      items: {type: [string, number, boolean]}

operation:
  properties:
    weight:
      description: How often it is sent, relative to the others.
      type: integer
      minimum: 0
    value:
      description: "Its argument: `unique`, `earlier`, a range such as `1..5`, `{one-of: […]}`, `{result-of: OPERATION}`, a constant, or a list or map of these."
    returns:
      description: An expression over `state`, `key` and `value` for its result. Unchecked if absent.
    next:
      description: An expression for the next state. Unchanged if absent.
    holds:
      description: An expression over `result`, `key` and `value` that must be true of every result.
    idempotent:
      description: Resend it with the same idempotency key, `id`. It must take effect once.
      type: boolean

mix:
  properties:
    read:
      description: The weight of reads.
      type: integer
      minimum: 0
    write:
      description: The weight of writes.
      type: integer
      minimum: 0
    cas:
      description: The weight of compare-and-set.
      type: integer
      minimum: 0
    delete:
      description: The weight of deletes (register and convergence).
      type: integer
      minimum: 0
