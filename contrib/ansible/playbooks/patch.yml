# Patches the hosts of a cluster one at a time: ansible-playbook pollux.cluster.patch -e pollux_hosts=GROUP
#
#   pollux_hosts   the inventory's pattern for the hosts; not the witness
#   pollux_member  a host's name in the cluster; by default its short inventory name
#   pollux_work    a task file that does the work; by default all packages are upgraded, and the host is rebooted
#   pollux_wait    seconds to wait for backups or for protection; by default a day
#
# A failure ends the run, and leaves that host in maintenance. The next run takes it first.
- name: Find a host that an earlier run has left in maintenance
  hosts: "{{ pollux_hosts }}"
  gather_facts: false
  tasks:
    - name: Read the cluster's state
      pollux.cluster.info:
      register: pollux_cluster
      delegate_to: localhost
      become: false
    - name: Sort the hosts
      ansible.builtin.group_by:
        key: "pollux_{{ 'drained' if pollux_cluster.members[pollux_member | default(inventory_hostname_short)].maintenance is defined else 'serving' }}"
      changed_when: false

- name: Patch each host
  hosts: pollux_drained:pollux_serving
  serial: 1
  any_errors_fatal: true
  gather_facts: false
  vars:
    pollux_name: "{{ pollux_member | default(inventory_hostname_short) }}"
    pollux_polls: "{{ (pollux_wait | default(86400) | int) // 5 }}"
  tasks:
    - name: Wait until the host can be spared
      pollux.cluster.info:
      register: pollux_cluster
      until: >-
        pollux_cluster.members[pollux_name].maintenance is defined
        or pollux_cluster.readiness.safe and not pollux_cluster.busy
      retries: "{{ pollux_polls }}"
      delay: 5
      delegate_to: localhost
      become: false
    - name: Drain it
      pollux.cluster.maintenance: {host: "{{ pollux_name }}", note: pollux.cluster.patch}
      register: pollux_drained_host
      delegate_to: localhost
      become: false
    - name: Wait for the replicas that move to other hosts
      pollux.cluster.info:
      register: pollux_cluster
      until: >-
        not pollux_cluster.guests.values() | selectattr('name', 'in', pollux_moving) | selectattr('replica', 'in', [pollux_name, ''])
        | selectattr('desired', '==', 'running') | list
      vars:
        pollux_moving: "{{ pollux_drained_host.guests | default([]) | selectattr('replica_moves', 'defined') | map(attribute='guest') | list }}"
      retries: "{{ pollux_polls }}"
      delay: 5
      when: not ansible_check_mode
      delegate_to: localhost
      become: false
    - name: Do the work
      ansible.builtin.include_tasks: "{{ pollux_work | default('tasks/upgrade_and_reboot.yml') }}"
    - name: End the maintenance
      pollux.cluster.maintenance: {host: "{{ pollux_name }}", state: absent}
      delegate_to: localhost
      become: false
    - name: Wait until all guests are protected
      pollux.cluster.info:
      register: pollux_cluster
      until: pollux_cluster.members[pollux_name].state == 'alive' and pollux_cluster.readiness.safe
      retries: "{{ pollux_polls }}"
      delay: 5
      delegate_to: localhost
      become: false

- name: Renew the guests that still run the previous version
  hosts: "{{ pollux_hosts }}"
  gather_facts: false
  tasks:
    - name: Read the cluster's state
      pollux.cluster.info:
      register: pollux_cluster
      run_once: true
      delegate_to: localhost
      become: false
    - name: Renew them
      ansible.builtin.command: pollux guest renew --all
      when: pollux_cluster.guests.values() | map(attribute='processes') | flatten | selectattr('outdated', 'defined') | list | length > 0
      run_once: true
      become: true
