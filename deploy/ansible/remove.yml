# Removes the node that -e roadstead_node=HOST names from the cluster and from setup.yml. Its data stays.
- name: Read the setup
  hosts: localhost
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Name the node that leaves
      ansible.builtin.import_role: {name: roadstead, tasks_from: leaving}
    - name: Update the setup
      ansible.builtin.import_role: {name: roadstead, tasks_from: setup}
    - name: List the hosts
      ansible.builtin.import_role: {name: roadstead, tasks_from: hosts}

- name: Remove the member
  hosts: roadstead_nodes
  gather_facts: false
  any_errors_fatal: true
  become: true
  tasks:
    - name: Read the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: survey}
    - name: Read the status
      ansible.builtin.import_role: {name: roadstead, tasks_from: status}
    - name: Remove it from the cluster
      ansible.builtin.import_role: {name: roadstead, tasks_from: member_remove}

- name: Stop the removed node
  hosts: roadstead_leaving
  gather_facts: false
  ignore_unreachable: true
  become: true
  tasks:
    - name: Disable its service
      ansible.builtin.import_role: {name: roadstead, tasks_from: disable}

- name: Remove it from the setup
  hosts: localhost
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Edit setup.yml
      ansible.builtin.import_role: {name: roadstead, tasks_from: unlist}

- name: Update the hosts
  ansible.builtin.import_playbook: site.yml
