config = Pillarbox::Attributes.new(node['pillarbox'])

installation =
  if config.package_file
    dpkg_package 'pillarbox' do
      source config.package_file
      # Otherwise dpkg asks about the settings file when the package's default has changed.
      options '--force-confold'
      action :upgrade
    end
  else
    package 'pillarbox' do
      version config.version unless %w(installed latest).include?(config.version)
      action config.version == 'latest' ? :upgrade : :install
    end
  end

settings_file = file Pillarbox::SettingsFile::PATH do
  content Pillarbox::SettingsFile.render(config.settings)
  owner 'root'
  group 'root'
  mode '0644'
  verify { |path| Pillarbox::SettingsFile.verify(path) }
end

if config.services.include?('mount')
  # A directory resource would conflict with a mail server's cookbook that manages this directory.
  execute 'create the Pillarbox mount point' do
    command ['/bin/mkdir', '-p', config.mountpoint]
    creates config.mountpoint
  end
end

# A starting service waits for the services that it uses, so those start first.
order = %w(mon osd mount)
config.services.uniq.sort_by { |name| [order.index(name[/\w+/]) || order.size, name] }.each do |name|
  unit = name == 'backup' ? 'pillarbox-backup.timer' : "pillarbox-#{name}.service"

  if name == 'mount' || config.restart_daemons
    # Chef forgets notifications when a run ends. This file makes the next run retry after a failure.
    pending = "/run/#{unit}.chef-pending"

    file "mark #{unit} as outdated" do
      path pending
      action :nothing
      subscribes :create, [installation, settings_file], :immediately
    end

    service "refresh #{unit}" do
      service_name unit
      action name == 'mount' ? :reload : :restart
      only_if { ::File.exist?(pending) }
    end

    file pending do
      backup false
      action :delete
    end
  end

  service unit do
    action [:enable, :start]
  end
end
