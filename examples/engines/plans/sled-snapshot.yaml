doc: A kill, and another while recovery writes its snapshot.
steps:
  - {at: 2s, for: 200ms, do: {fault: kill, target: n1}}
  - {at: 2001ms, for: 200ms, do: {fault: kill, target: n1, when: {call: write, file: "db/snap.#.generating"}}}
