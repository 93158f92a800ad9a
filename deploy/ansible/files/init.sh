#!/bin/sh
# Creates the first monitor, also after an interrupted attempt.
#
#   init.sh OPTION...
set -eu
dir=/var/lib/pillarbox/mon
cd /

# The directory "init" marks an attempt of this script. It receives admin credentials
# that are not kept, because the user pillarbox cannot write to /etc/pillarbox.
if [ -d $dir/init ] && [ ! -e $dir/cluster.json ]; then
	rm -rf $dir/mon $dir/init/admin
fi
install -d -m 700 -o pillarbox -g pillarbox $dir/init
runuser -u pillarbox -- pillarbox init --data $dir --conf $dir/init/admin "$@" >/dev/null
rm -r $dir/init
