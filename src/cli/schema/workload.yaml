# The definitions of the section `workload`; see definitions.yaml.

workload:
  properties:
    name:
      description: The workload.
      $ref: "#/definitions/workload-name"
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
