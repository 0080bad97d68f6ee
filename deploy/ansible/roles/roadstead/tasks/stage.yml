- name: Plan the changes
  ansible.builtin.import_tasks: plan.yml

- name: Show what the host needs
  when: roadstead_plan.work
  ansible.builtin.debug:
    msg: >-
      {{ ((roadstead_plan.changed + (['the package'] if roadstead_plan.package else [])) | map('regex_replace', '^', 'install ') | list
          + roadstead_plan.obsolete | map('regex_replace', '^', 'delete ') | list
          + ['start' if not roadstead_host.is_active else 'restart' if roadstead_is_node and roadstead_plan.restart else 'reload']) | join(', ') }}
  changed_when: ansible_check_mode

# Every other file can hold secrets.
- name: Show the differences
  when: ansible_diff_mode and item in roadstead_host.files and item not in roadstead_plan.unknown
  ansible.builtin.copy:
    src: "{{ roadstead_source }}/{{ item }}"
    dest: "{{ roadstead_item_path }}"
    mode: preserve
  loop: "{{ roadstead_plan.changed | intersect(['haproxy.cfg', 'roadstead.service']) }}"
  check_mode: true

- name: Remove what an abandoned run has staged
  when: roadstead_host.has_staged and not roadstead_plan.work
  ansible.builtin.command:
    argv: [rm, -rf, "{{ roadstead_scratch }}", "{{ roadstead_staged }}"]
  changed_when: true

- name: Stage the files
  when: roadstead_plan.work and not ansible_check_mode
  block:
    - name: Create the user
      when: roadstead_is_node and not roadstead_host.has_user
      ansible.builtin.user:
        name: roadstead
        uid: "{{ roadstead_uid | default(omit, true) }}"
        system: true
        create_home: false
        shell: /usr/sbin/nologin

    - name: Install HAProxy
      when: not roadstead_is_node and roadstead_plan.package
      ansible.builtin.package:
        name: haproxy
        update_cache: true

    - name: Stage the files that stay
      ansible.builtin.shell: |
        set -e
        umask 022
        rm -rf {{ roadstead_staged | quote }} {{ roadstead_scratch | quote }}
        mkdir -p {{ roadstead_target | quote }} {{ roadstead_scratch | quote }}
        cp -a {{ roadstead_target | quote }}/. {{ roadstead_staged | quote }}
        cd {{ roadstead_staged | quote }}
        rm -f -- {{ (roadstead_plan.changed + roadstead_plan.obsolete) | map('quote') | join(' ') }}
      changed_when: false

    - name: Stage the new files
      ansible.builtin.copy:
        src: "{{ roadstead_source }}/{{ item }}"
        dest: "{{ roadstead_staged }}/{{ item }}"
        owner: root
        group: "{{ 'roadstead' if roadstead_is_node else 'root' }}"
        mode: "{{ '0644' if item == 'roadstead.service' else '0640' }}"
        decrypt: false
      loop: "{{ roadstead_plan.changed }}"
      diff: false
      changed_when: false
