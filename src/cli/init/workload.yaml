workload:
  # Your operations, with a model of one key. Here a key is a seat, and its `state` is the booking
  # that holds it, or none. `returns` is the expected result, and `next` the state afterwards.
  operations:
    reserve:
      value: unique                 # or earlier, 1..5, {one-of: [a, b]}, a list or a map
      returns: state is none
      next: value if state is none else state
      # idempotent: true            # resend it with the same {{ id }}; it must take effect once
    cancel:
      value: earlier
      returns: state == value
      next: none if state == value else state
    holder:                         # without `next` it is a read, and is repeated at the end
      returns: state
  # check: [python3, invariant.py]  # any program that checks history.jsonl

load: {clients: 4, rate: 50, time-limit: 8s}

