#!/bin/sh
# Makes the image of an example's Dockerfile from this machine's packages, without a registry: image.sh TAG [seats|jobs]
set -eu
name=${2:-seats}
example=$(dirname "$0")/../../examples/$name
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"
mkdir -p "$root/usr/bin" "$root/usr/lib" "$root/usr/lib64" "$root/etc" "$root/$name" "$root/tmp"
chmod 1777 "$root/tmp"
for directory in bin lib lib64; do ln -s "usr/$directory" "$root/$directory"; done
grep -E '^(root|postgres):' /etc/passwd >"$root/etc/passwd"
grep -E '^(root|postgres):' /etc/group >"$root/etc/group"
cp "$example"/*.py "$example/postgres.sh" "$root/$name"

python=$(/usr/bin/python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
packages=/usr/lib/python3/dist-packages
files="/usr/bin/sh /usr/bin/rm /usr/bin/locale /usr/bin/python3 /usr/sbin/ldconfig /etc/ld.so.cache $(echo /usr/lib/*/libpq.so.5)"
modules="$packages/psycopg $packages/typing_extensions.py"
if [ "$name" = jobs ]; then
  files="$files /usr/bin/redis-server"
  # The packages that the shop and its worker import.
  modules=$(cd "$example" && BUG=none BROKER=none /usr/bin/python3 -B -c '
import sys, shop, celery.bin.celery, celery.apps.worker, kombu.transport.redis
print(*(getattr(module, "__file__", "") for module in sys.modules.values()), sep="\n")' | grep -o "^$packages/[^/]*" | sort -u)
  modules="$modules $packages/*-info"
fi
# shellcheck disable=SC2086
cp -L --parents $files "$root"
ln -s usr/sbin "$root/sbin"
# shellcheck disable=SC2086
tar -c --exclude test --exclude 'config-3*' --exclude bitcode --exclude llvmjit.so --exclude man \
  "$python" $modules /usr/lib/postgresql /usr/share/postgresql /usr/share/zoneinfo \
  2>/dev/null | tar -x -C "$root"
# shellcheck disable=SC2086
ldd $files "$python"/lib-dynload/*.so /usr/lib/postgresql/*/bin/postgres /usr/lib/postgresql/*/bin/initdb 2>/dev/null |
  grep -o '[[:space:]]/[^ ]* (' | tr -d ' \t(' | sort -u | xargs cp -L --parents -t "$root"
tar -C "$root" -c . | docker import --change 'ENV PATH=/usr/bin' - "$1"
