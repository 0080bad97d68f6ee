- name: Install the list of nodes
  ansible.builtin.copy:
    src: "{{ roadstead_directory }}/prometheus/roadstead.json"
    dest: "{{ roadstead_prometheus_file }}"
    mode: "0644"

- name: Install the alert rules
  ansible.builtin.copy:
    src: alerts.yml
    dest: "{{ roadstead_prometheus_file | dirname }}/roadstead-alerts.yml"
    mode: "0644"
  register: roadstead_alerts
  diff: false

- name: Have Prometheus read them  # noqa: no-handler command-instead-of-module
  when: roadstead_alerts is changed
  ansible.builtin.shell: "! systemctl --quiet is-active prometheus || systemctl kill --kill-who=main --signal=HUP prometheus"
  changed_when: true
