# Extends compose.yaml: encrypts the mail and keeps it in the bucket of config/cloud.json.
services:
  pillarbox:
    command:
      - up
      - --settings=/etc/pillarbox/pillarbox.toml
      - --key-file=/etc/pillarbox/mail.keys
      - --pool=cloud=/etc/pillarbox/cloud.json
      # Deliveries wait for the bucket, so a restore has every acknowledged message.
      - --durability=remote
      - --cache-dir=/var/cache/pillarbox
    volumes:
      - cache:/var/cache/pillarbox

volumes:
  cache:
