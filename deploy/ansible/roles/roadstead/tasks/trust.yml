# The first node with a certificate from a new CA needs the others to trust that CA.
- name: Install the peer CA ahead of its certificates
  when: roadstead_host.is_active and ['cluster-ca.pem', 'peer.pem'] is subset(roadstead_plan.changed)
  ansible.builtin.shell:
    chdir: "{{ roadstead_staged }}"
    cmd: cp -p cluster-ca.pem .new && mv -fZ .new {{ roadstead_target | quote }}/cluster-ca.pem && systemctl reload roadstead
  changed_when: true
