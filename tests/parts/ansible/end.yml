# What is refused, and how it all ends.
- hosts: localhost
  gather_facts: false
  tasks:
    - name: Each rejection gives its reason
      pollux.cluster.guest: "{{ item.task }}"
      register: refused
      failed_when: refused.changed or item.reason not in refused.msg | default('')
      loop:
        - {task: {name: g, state: absent}, reason: stop it first}
        - {task: {name: copy, on_panic: stop, disks: [{size: 1M}]}, reason: what is at its end would be lost}
        - {task: {name: g, kernel: /boot/other}, reason: is chosen when a guest is made}
        - {task: {name: g, memory: "4096"}, reason: give one with its unit}
        - {task: {name: g, state: stopped, token: "{{ lookup('env', 'VIEWER') }}"}, reason: the role of vera is viewer}
        - {task: {name: g, api: "{{ 'b@' ~ address_of_a }}"}, reason: the server is not b}
        - {task: {name: g, ca_file: other-ca.crt}, reason: the server is not b of the cluster of ca_file}
    - pollux.cluster.info:
      register: cluster
    - name: Facts and inventory agree, and a note stays a text
      ansible.builtin.assert:
        that:
          - cluster.guests.g.primary == 'b' and cluster.members.a.maintenance.note == 'new kernel' and cluster.quorum.healthy
          - cluster.guests.copy.spec.on_panic | default('restart') == 'restart'
          - groups.pollux_guests | sort == ['copy', 'g', 'template'] and groups.tag_gold == ['template']
          - hostvars.g.ansible_host == 'g.hospital.example'
          - "'6 * 7' in hostvars.template.pollux_guest.note"
    - pollux.cluster.maintenance: {host: a, state: absent}
    - pollux.cluster.snapshot: {guest: template, name: before, state: absent}
    - pollux.cluster.backup_plan: {guest: g, keep_yearly: 0, allow_deletion: true}
    - name: The rule was cleared, and the rest has stayed
      pollux.cluster.backup_plan: {guest: g, keep_yearly: 0, keep: 3}
      register: again
      failed_when: again is changed or again is failed
    - pollux.cluster.backup_plan: {guest: g, state: absent}
    - pollux.cluster.guest: {name: g, state: stopped, cpus: 3}
    - pollux.cluster.guest: {name: copy, state: absent}
    - pollux.cluster.guest: {name: copy, state: absent}
