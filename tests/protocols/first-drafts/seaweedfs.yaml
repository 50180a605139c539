workload: set
cluster: {nodes: 1}
load: {clients: 4, rate: 30}
system:
  name: seaweedfs
  ports: [master, mastergrpc, volume, volumegrpc, filergrpc, main]
  start: [weed, server, "-dir={{ node.data }}", "-ip={{ node.main|host }}", -filer, -master.telemetry=false,
    -master.volumeSizeLimitMB=64, -volume.preStopSeconds=0,
    "-master.port={{ node.master|port }}", "-master.port.grpc={{ node.mastergrpc|port }}",
    "-volume.port={{ node.volume|port }}", "-volume.port.grpc={{ node.volumegrpc|port }}",
    "-filer.port={{ node.main|port }}", "-filer.port.grpc={{ node.filergrpc|port }}"]
  http: {headers: {Accept: application/json}}
  add: {put: "/lists/{{ key }}/{{ value }}", body: "{{ value }}"}
  read:
    get: "/lists/{{ key }}/?limit=20&lastFileName={{ next }}"
    ok: "status in [200, 404]"
    value: "body.Entries|map(attribute='FullPath')|map('split', '/')|map('last')|map('int')|list"
    repeat: {next: body.LastFileName if body.ShouldDisplayLoadMore}
