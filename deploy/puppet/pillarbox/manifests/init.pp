# @summary Manages the Pillarbox package, its settings file and its services on one node.
#
# @param settings
#   The tables of /etc/pillarbox/pillarbox.toml by name, such as 'mount' or 'osd.disk0'.
# @param services
#   The services to enable and run, such as 'mount' or 'osd@disk0'. Others are left alone.
#   For 'backup', that is the timer.
# @param version
#   The version to install from the node's repositories, 'installed' or 'latest'.
# @param package_file
#   A Debian package on the node, to install instead of one from the repositories.
# @param restart_daemons
#   Whether a changed package or setting restarts the services other than the mount,
#   which is always reloaded.
# @param reserve_restarts
#   Whether a monitor or OSD restarts only after 'osd ok-to-stop' has reserved its stop.
#   This needs admin credentials in /etc/pillarbox, and three monitors.
class pillarbox (
  Pillarbox::Settings $settings = {
    'mount' => { 'mountpoint' => '/mail', 'data' => '/var/lib/pillarbox/store' },
  },
  Array[Pattern[/\A(mount|mon|s3|ship|replicate|backup|dashboard|osd@[\w-]+)\z/]] $services = ['mount'],
  String[1] $version = 'installed',
  Optional[Pattern[/\A\//]] $package_file = undef,
  Boolean $restart_daemons = false,
  Boolean $reserve_restarts = false,
) {
  if $package_file {
    package { 'pillarbox': ensure => latest, provider => dpkg, source => $package_file }
  } else {
    package { 'pillarbox': ensure => $version }
  }

  $settings_file = '/etc/pillarbox/pillarbox.toml'
  file { $settings_file:
    content      => epp('pillarbox/pillarbox.toml.epp', { 'settings' => $settings }),
    owner        => 'root',
    group        => 'root',
    mode         => '0644',
    validate_cmd => '/usr/bin/pillarbox settings check %',
    require      => Package['pillarbox'],
  }

  $inputs = [Package['pillarbox'], File[$settings_file]]
  $services.unique.each |$service| {
    $unit = $service ? { 'backup' => 'pillarbox-backup.timer', default => "pillarbox-${service}.service" }
    $table = $service.regsubst('@', '.')
    unless $settings[$table] {
      fail("pillarbox: the service ${service} needs the table '${table}' in settings")
    }

    service { $unit: ensure => running, enable => true, provider => systemd, require => $inputs }
    if $service == 'mount' or $restart_daemons {
      # Puppet forgets notifications when a run ends. This file makes the next run retry after a failure.
      $pending = "/run/${unit}.puppet-pending"
      $refresh = $service ? { 'mount' => 'try-reload-or-restart', default => 'try-restart' }
      if $reserve_restarts and $service =~ /\A(mon|osd@)/ {
        $member = shellquote("${settings[$table]['data']}/cluster.json")
        $daemon = "\"\$(/bin/grep -m1 '\"name\":' ${member} | /usr/bin/cut -d '\"' -f4)\""
        $reserve = "/usr/bin/pillarbox osd ok-to-stop --conf /etc/pillarbox --reserve --wait 10m ${daemon}"
        $guard = "/bin/systemctl is-active --quiet ${unit} && { ${reserve} || exit; }; "
      } else {
        $guard = ''
      }
      exec { "mark ${unit} as outdated": command => ['/bin/touch', $pending], refreshonly => true, subscribe => $inputs }
      -> exec { "refresh ${unit}":
        command => "${guard}/bin/systemctl ${refresh} ${unit} && /bin/rm ${pending}",
        onlyif  => "/usr/bin/test -e ${pending}",
        timeout => 0,
        before  => Service[$unit],
      }
    }

    if $service == 'mount' {
      $mountpoint = $settings['mount']['mountpoint']
      unless $mountpoint =~ Pattern[/\A\/./] {
        fail("pillarbox: the table 'mount' needs an absolute mountpoint")
      }
      # A file resource would conflict with a mail server's module that manages this directory.
      exec { 'create the Pillarbox mount point':
        command => ['/bin/mkdir', '-p', $mountpoint],
        creates => $mountpoint,
        before  => Service[$unit],
      }
    }
  }
}
