workload: {name: register, mix: {cas: 0}}
load: {clients: 4, rate: 40, time-limit: 8s, op-timeout: 5s}
bounds: {set-up: 2m, heal: 2m, final-reads: 2m}
system:
  name: shop
  settings: {bin: ./shop.py, greeting: hello}
  roles:
    db:
      start: [redis-server, --bind, "{{ node.main|host }}", --port, "{{ node.main|port }}", --dir, "{{ node.data }}",
              --protected-mode, "no", --appendonly, "yes", --appendfsync, always]
      ready: {run: [redis-cli, -h, "{{ node.main|host }}", -p, "{{ node.main|port }}", ping], ok: body == "PONG"}
    app:
      nodes: 2
      clients: true
      start: [python3, "{{ settings.bin }}", serve, "{{ node.main }}"]
      env: {DB: "{{ roles.db[0].main }}", GREETING: "{{ settings.greeting }} from {{ node.name }}"}
      version: [python3, "{{ settings.bin }}", version]
    worker: {ports: [], start: [sleep, "3600"]}
  init: [sh, -c, 'redis-cli -h "$0" -p "$1" ping >> init.log', "{{ roles.db[0].main|host }}", "{{ roles.db[0].main|port }}"]
  read: {get: "/kv/{{ key }}", value: body.value}
  write: {put: "/kv/{{ key }}/{{ value }}"}
  faults:
    maintenance:
      options: {mode: read-only}
      timeout: 60s
      do: [python3, shop.py, mode, "{{ node.main }}", "{{ options.mode }}"]
      undo: [python3, shop.py, mode, "{{ node.main }}", normal]
      seen: [python3, shop.py, is, "{{ node.main }}", "{{ options.mode }}"]
    mark: {do: [touch, marker], undo: [rm, -f, marker], seen: [test, -e, marker]}
    broken: {do: [sh, -c, "touch marker; echo no luck >&2; exit 3"], undo: [rm, -f, marker]}
    hangs: {do: [sh, -c, "touch marker; sleep 600"], undo: [rm, -f, marker], timeout: 3s}
