module Pillarbox
  # Validates node['pillarbox'] before the run changes anything.
  class Attributes
    NAMES = %w(settings services version package_file restart_daemons).freeze
    SERVICE = /\A(mount|mon|s3|ship|replicate|backup|dashboard|osd@[\w-]+)\z/

    # In the attributes file, Chef would merge these two with a role's values.
    # Every storage host would then mount a single-node store.
    DEFAULT_SETTINGS = { 'mount' => { 'mountpoint' => '/mail', 'data' => '/var/lib/pillarbox/store' } }.freeze
    DEFAULT_SERVICES = %w(mount).freeze

    attr_reader(*NAMES)

    def initialize(values)
      values.each_key { |name| check NAMES.include?(name), "unknown attribute #{name.inspect}; use #{NAMES.join(', ')}" }
      @settings = values['settings'].nil? ? DEFAULT_SETTINGS : values['settings']
      @services = values['services'].nil? ? DEFAULT_SERVICES : values['services']
      @version = values['version']
      @package_file = values['package_file']
      @restart_daemons = values['restart_daemons']

      check settings.is_a?(Hash) && settings.values.all?(Hash), 'settings must be a hash of tables'
      check services.is_a?(Array), 'services must be an array'
      check matches?(version, /\A\S+\z/), "version must be a string: a package version, 'installed' or 'latest'"
      check package_file.nil? || absolute?(package_file), 'package_file must be an absolute path'
      check [true, false].include?(restart_daemons), 'restart_daemons must be true or false'
      services.each { |service| check_service(service) }
    end

    def mountpoint
      settings['mount']['mountpoint']
    end

    private

    def check_service(service)
      check matches?(service, SERVICE), "unknown service #{service.inspect}"
      table = service.tr('@', '.')
      check settings.key?(table), "the service #{service} needs the table '#{table}' in settings"
      check absolute?(mountpoint), "the table 'mount' needs an absolute mountpoint" if service == 'mount'
    end

    def absolute?(path)
      matches?(path, %r{\A/.})
    end

    def matches?(value, pattern)
      value.is_a?(String) && value.match?(pattern)
    end

    def check(condition, message)
      raise ArgumentError, "pillarbox: #{message}" unless condition
    end
  end
end
