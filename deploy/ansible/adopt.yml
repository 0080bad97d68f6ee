# Takes the hosts' passwords and keys into the setup, and lists their other differences. It changes no service.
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

- name: Fetch the files of the nodes
  hosts: roadstead_nodes
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars:
    roadstead_adopts: true
  tasks:
    - name: Read the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: survey}
    - name: Read the status
      ansible.builtin.import_role: {name: roadstead, tasks_from: status}
    - name: Check the membership
      ansible.builtin.import_role: {name: roadstead, tasks_from: membership}
    - name: Fetch the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: fetch}

- name: Fetch the files of the proxies
  hosts: roadstead_proxies
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars:
    roadstead_adopts: true
    roadstead_part: proxy
  tasks:
    - name: Read the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: survey}
    - name: Fetch the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: fetch}

- name: Take the passwords and keys
  hosts: localhost
  gather_facts: false
  any_errors_fatal: true
  vars:
    roadstead_update_options: [--adopt, "{{ roadstead_directory }}/hosts"]
  tasks:
    - name: Update the setup
      ansible.builtin.import_role: {name: roadstead, tasks_from: update}

- name: Accept the files of the nodes
  hosts: roadstead_nodes
  gather_facts: false
  any_errors_fatal: true
  become: true
  tasks:
    - name: Record the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: accept}

- name: Accept the files of the proxies
  hosts: roadstead_proxies
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars:
    roadstead_part: proxy
  tasks:
    - name: Record the files
      ansible.builtin.import_role: {name: roadstead, tasks_from: accept}

- name: Report
  hosts: localhost
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: List the differences
      ansible.builtin.import_role: {name: roadstead, tasks_from: differences}
