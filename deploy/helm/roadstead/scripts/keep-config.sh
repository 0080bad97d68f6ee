#!/bin/sh
# Copies the configuration file for the life of the pod, so that a restart never reads the file of
# a later upgrade. Takes the checksum of the pod's configuration. Runs again when the node reboots.
set -eu
secret=/etc/roadstead/config
cd /etc/roadstead/pod

if grep -qsx "$1" $secret/checksum; then
    cp -f $secret/config.yml new.yml
    mv -f new.yml config.yml
elif [ ! -e config.yml ]; then
    # An upgrade has overtaken this pod. It follows the Secret, so that a rollback reaches it too.
    ln -s $secret/config.yml config.yml
fi
