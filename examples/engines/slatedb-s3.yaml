# Needs `pip install slatedb==0.17.0`, and MinIO, which is `minio-server` on conda-forge.
workload: {name: register, mix: {delete: 1}, model: kv}
load: {clients: 4, rate: 20, time-limit: 20s, op-timeout: 5s}
nemesis: message-points
system:
  name: slatedb
  tolerates: [partition, kill, pause]
  operations: [read, write, cas, delete]
  settings:
    table-size: 512 # bytes
  roles:
    s3:
      before: [mkdir, -p, "{{ node.data }}/buckets/bucket"]
      start: [minio, server, --quiet, --address, "{{ node.main }}", --certs-dir, "{{ node.data }}/certs", "{{ node.data }}/buckets"]
      env: {MINIO_UPDATE: "off", MINIO_BROWSER: "off"}
      ready: {get: /minio/health/cluster}
    # SlateDB has one writer at a time.
    writer:
      embedded: [python3, slatedb_store.py, "{{ roles.s3[0].main }}"]
      version: [python3, -c, "from importlib.metadata import version; print(version('slatedb'))"]
