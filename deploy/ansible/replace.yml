# Replaces the failed node that -e roadstead_node=HOST names with an empty one of the same name.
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

- name: Retire the failed node
  hosts: roadstead_nodes
  gather_facts: false
  any_errors_fatal: true
  become: true
  tasks:
    - name: Read the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: survey}
    - name: Read the status
      ansible.builtin.import_role: {name: roadstead, tasks_from: status}
    - name: Prepare the replacement
      ansible.builtin.import_role: {name: roadstead, tasks_from: replace}

- name: Update the hosts
  ansible.builtin.import_playbook: site.yml
