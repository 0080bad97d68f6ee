# A host that already serves may have narrower rules. Metrics have no authentication.
- name: Open the ports in firewalld  # noqa: risky-shell-pipe
  when: roadstead_host.has_firewalld
  vars:
    roadstead_ports: >-
      {{ ((['registry'] + (['peer'] if roadstead_setup.is_cluster else []) if roadstead_is_node else ['proxy']) + ['admin'])
         | map('extract', roadstead_setup.ports) | list if not roadstead_host.record and not roadstead_host.is_active else [] }}
    roadstead_scrapers: "{{ groups.roadstead_prometheus | default([]) if roadstead_is_node else [] }}"
  ansible.builtin.shell: |
    set -e
    open() {
      firewall-cmd --quiet --permanent "--query-$1" && return
      firewall-cmd --quiet "--add-$1"
      firewall-cmd --permanent "--add-$1"
    }
    for port in {{ roadstead_ports | join(' ') }}; do open "port=$port/tcp"; done
    for host in {{ roadstead_scrapers | map('quote') | join(' ') }}; do
      for address in $(getent ahosts "$host" | awk '/STREAM/ { print $1 }'); do
        case $address in *:*) family=ipv6 ;; *) family=ipv4 ;; esac
        open "rich-rule=rule family=$family source address=$address port port={{ roadstead_setup.ports.metrics }} protocol=tcp accept"
      done
    done
  register: roadstead_opened
  changed_when: roadstead_opened.stdout != ''
