# Replication modes.
- hosts: localhost
  gather_facts: false
  tasks:
    - name: A state that contradicts the mode creates nothing
      pollux.cluster.guest: {name: pacs, state: protected, mode: mirror, kernel: "builtin:ledger", memory: 1M}
      register: refused
      failed_when: refused.changed or 'configured to be mirrored' not in refused.msg | default('')
    - pollux.cluster.guest: {name: pacs, mode: mirror, kernel: "builtin:ledger", memory: 1M}
      register: made
      failed_when: made is failed or made.guest.spec.mode != 'mirror'
    - pollux.cluster.guest: {name: pacs, mode: lockstep}
    - pollux.cluster.guest: {name: pacs, mode: lockstep}
