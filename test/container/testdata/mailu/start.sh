#!/bin/sh
# The effect of Mailu's start on storage.
chown 8:8 /mail
exec "$@"
