services:
  imap:
    image: localhost/suite
    container_name: mail
    network_mode: host
    command: [supervisord]
    volumes:
      - ./dovecot.conf:/etc/dovecot/dovecot.conf
      - ./old:/mail
      - ./overrides/dovecot:/overrides:ro
