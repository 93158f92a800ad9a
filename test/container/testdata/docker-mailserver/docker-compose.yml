services:
  mailserver:
    image: localhost/suite
    container_name: mail
    network_mode: host
    command: [supervisord]
    volumes:
      - ./dovecot.conf:/etc/dovecot/dovecot.conf
      - ./old:/var/mail
      - ./accounts:/accounts
