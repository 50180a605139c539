doc: A kill before a new manifest is written.
steps:
  - {at: 1s, for: 200ms, do: {fault: kill, target: n1, when: {call: write, file: "c/manifest.#"}}}
