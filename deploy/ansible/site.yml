# Brings every host in line with the setup directory. See docs/guides/ansible.md.
# No service changes until every host has passed its checks.
- name: Read the setup
  hosts: localhost
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Update the setup
      ansible.builtin.import_role: {name: roadstead, tasks_from: setup}
    - name: List the hosts
      ansible.builtin.import_role: {name: roadstead, tasks_from: hosts}
    - name: Find the package
      ansible.builtin.import_role: {name: roadstead, tasks_from: package}

- name: Check the nodes
  hosts: roadstead_nodes
  gather_facts: false
  any_errors_fatal: true
  become: true
  tasks:
    - name: Read the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: survey}
    - name: Read the status
      ansible.builtin.import_role: {name: roadstead, tasks_from: status}
    - name: Check the membership
      ansible.builtin.import_role: {name: roadstead, tasks_from: membership}
    - name: Stage the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: stage}
    - name: Check the configuration
      ansible.builtin.import_role: {name: roadstead, tasks_from: node_check}

- name: Check the proxies
  hosts: roadstead_proxies
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars:
    roadstead_part: proxy
  tasks:
    - name: Read the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: survey}
    - name: Stage the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: stage}
    - name: Check the configuration
      ansible.builtin.import_role: {name: roadstead, tasks_from: proxy_check}

- name: Prepare the nodes
  hosts: roadstead_nodes
  gather_facts: false
  any_errors_fatal: true
  become: true
  tasks:
    - name: Take a backup
      ansible.builtin.import_role: {name: roadstead, tasks_from: backup}
    - name: Open the ports
      ansible.builtin.import_role: {name: roadstead, tasks_from: firewall}
    - name: Extend the trust
      ansible.builtin.import_role: {name: roadstead, tasks_from: trust}

# These nodes serve nothing, and may need each other for a quorum.
- name: Start new and stopped nodes
  hosts: roadstead_down
  gather_facts: false
  any_errors_fatal: true
  become: true
  tasks:
    - name: Update the node
      ansible.builtin.import_role: {name: roadstead, tasks_from: node}

- name: Update the running nodes, one at a time
  hosts: roadstead_sick:roadstead_ready
  gather_facts: false
  any_errors_fatal: true
  become: true
  serial: 1
  tasks:
    - name: Update the node
      ansible.builtin.import_role: {name: roadstead, tasks_from: node}

- name: Update the proxies, one at a time
  hosts: roadstead_proxies
  gather_facts: false
  any_errors_fatal: true
  become: true
  serial: 1
  vars:
    roadstead_part: proxy
  tasks:
    - name: Open the ports
      ansible.builtin.import_role: {name: roadstead, tasks_from: firewall}
    - name: Update the proxy
      ansible.builtin.import_role: {name: roadstead, tasks_from: proxy}

- name: Update Prometheus
  hosts: roadstead_prometheus
  gather_facts: false
  any_errors_fatal: true
  become: true
  tasks:
    - name: Install the targets and the alerts
      ansible.builtin.import_role: {name: roadstead, tasks_from: prometheus}

- name: Check the registry
  hosts: roadstead_nodes
  gather_facts: false
  any_errors_fatal: true
  become: true
  tasks:
    - name: Schedule the backups
      ansible.builtin.import_role: {name: roadstead, tasks_from: timer}
    - name: Run doctor
      ansible.builtin.import_role: {name: roadstead, tasks_from: doctor}
