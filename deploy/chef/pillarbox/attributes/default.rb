# The tables of /etc/pillarbox/pillarbox.toml by name, such as 'mount' or 'osd.disk0'.
# nil mounts a single-node store on /mail.
default['pillarbox']['settings'] = nil

# The services to enable and run, such as 'mount' or 'osd@disk0'. Others are left alone.
# For 'backup', that is the timer. nil runs only the mount.
default['pillarbox']['services'] = nil

# The version to install from the node's repositories, 'installed' or 'latest'.
default['pillarbox']['version'] = 'installed'

# A Debian package on the node, to install instead of one from the repositories.
default['pillarbox']['package_file'] = nil

# Whether a changed package or setting restarts the services other than the mount,
# which is always reloaded. Chef does not coordinate restarts between nodes.
default['pillarbox']['restart_daemons'] = false
