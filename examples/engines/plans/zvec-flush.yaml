doc: A kill in a flush, before the deletions are written.
steps:
  - {at: 2s, for: 200ms, do: {fault: kill, target: n1, when: {call: write, file: "c/del.#"}}}
