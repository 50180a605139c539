name: django
doc: A Django application with session login and CSRF protection. --set bug=lost-update plants a bug.
workload: {name: counter, keys: 1}
cluster: {nodes: 1}
load: {clients: 4, rate: 60, time-limit: 10s, op-timeout: 5s}
nemesis: {steps: [{at: 3s, for: 1s, do: {fault: kill}}]}
system:
  name: django
  settings: {bug: none, python: python3, expiry: 3600}
  start: ["{{ settings.python }}", counters.py, runserver, --noreload, "{{ node.main }}"]
  before: ["{{ settings.python }}", counters.py, setup]
  env:
    DB: "{{ node.data }}/db.sqlite3"
    PASSWORD: "{{ env.PASSWORD|default('changeme') }}"
    BUG: "{{ settings.bug }}"
    SESSION_SECONDS: "{{ settings.expiry }}"
  http:
    cookies: true
    headers: {X-CSRFToken: "{{ cookies.csrftoken }}"}
  session:
    - {get: /login/}
    - {post: /login/, form: {username: "user{{ client % 4 }}", password: "{{ env.PASSWORD|default('changeme') }}"}}
  add: {post: "/counters/{{ key }}/", form: {amount: "{{ value }}"}}
  read: {get: "/counters/{{ key }}/", value: body.total}
