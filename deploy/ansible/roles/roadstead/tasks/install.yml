# One command moves all files, so that a certificate arrives with its key.
- name: Install the staged files
  ansible.builtin.shell:
    chdir: "{{ roadstead_target }}"
    cmd: |
      set -e
      install -d -m 700 {{ roadstead_previous | quote }}
      for name in {{ (roadstead_plan.changed + roadstead_plan.obsolete) | map('quote') | join(' ') }}; do
        [ ! -f "$name" ] || cp -p "$name" {{ roadstead_previous | quote }}
      done
      for name in {{ roadstead_plan.changed | map('quote') | join(' ') }}; do
        if [ "$name" = roadstead.service ]; then directory=/etc/systemd/system; else directory=.; fi
        mv -fZ {{ roadstead_staged | quote }}/"$name" "$directory"
      done
      rm -f -- {{ roadstead_plan.obsolete | map('quote') | join(' ') }}
      rm -r {{ roadstead_staged | quote }} {{ roadstead_scratch | quote }}
  changed_when: (roadstead_plan.changed + roadstead_plan.obsolete) | length > 0
