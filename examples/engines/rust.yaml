# Needs `cargo install --debug --path rust`.
workload: {name: register, value-size: 600}
load: {clients: 4, rate: 100, time-limit: 8s, op-timeout: 5s}
nemesis:
  steps:
    - {at: 3s, for: 200ms, do: {fault: kill, target: n1}}
system:
  name: rust-store
  embedded: [rust-store, "{{ settings.engine }}"]
  settings:
    engine: redb # or fjall, sled, sled-alpha
