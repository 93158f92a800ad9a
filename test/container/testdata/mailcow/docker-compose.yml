services:
  dovecot-mailcow:
    image: localhost/suite
    container_name: mail
    network_mode: host
    command: [/docker-entrypoint.sh, supervisord]
    volumes:
      - ./dovecot.conf:/etc/dovecot/dovecot.conf
      - ./old:/var/vmail
      - ./indexes:/var/vmail_index
      - ./keys:/mail_crypt
      - ./data/hooks/dovecot:/hooks
