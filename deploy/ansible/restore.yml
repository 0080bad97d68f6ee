# Returns the registry to the state that -e roadstead_from=store or -e roadstead_from=FILE names. It deletes nothing.
- name: Read the setup
  hosts: localhost
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the request
      ansible.builtin.import_role: {name: roadstead, tasks_from: restore_source}
    - name: Update the setup
      ansible.builtin.import_role: {name: roadstead, tasks_from: setup}
    - name: List the hosts
      ansible.builtin.import_role: {name: roadstead, tasks_from: hosts}
    - name: Find the package
      ansible.builtin.import_role: {name: roadstead, tasks_from: package}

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
    - name: Plan the changes
      ansible.builtin.import_role: {name: roadstead, tasks_from: plan}

- name: Restore the registry
  hosts: roadstead_nodes
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars:
    roadstead_restart: true
  tasks:
    - name: Read the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: survey}
    - name: Read the status
      ansible.builtin.import_role: {name: roadstead, tasks_from: status}
    - name: Stage the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: stage}
    - name: Check the configuration
      ansible.builtin.import_role: {name: roadstead, tasks_from: node_check}
    - name: Restore the metadata
      ansible.builtin.import_role: {name: roadstead, tasks_from: restore}

- name: Start the nodes
  ansible.builtin.import_playbook: site.yml
