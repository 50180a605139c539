workload: {name: register, mix: {cas: 0}}
cluster: {nodes: 1}
system:
  name: jupyter
  env: {JUPYTER_RUNTIME_DIR: "{{ node.data }}/.runtime", JUPYTER_CONFIG_DIR: "{{ node.data }}/.config", JUPYTER_DATA_DIR: "{{ node.data }}/.share"}
  start: [jupyter-server, --allow-root, --no-browser, "--ip={{ node.main|host }}", "--port={{ node.main|port }}", --ServerApp.port_retries=0,
          "--ServerApp.root_dir={{ node.data }}", --IdentityProvider.token=secret, --ServerApp.terminals_enabled=False]
  http: {headers: {Authorization: token secret}}
  write: {put: "/api/contents/{{ key }}.txt", json: {type: file, format: text, content: "{{ value }}"}}
  read: {get: "/api/contents/{{ key }}.txt", ok: "status in [200, 404]", value: body.content|int}
