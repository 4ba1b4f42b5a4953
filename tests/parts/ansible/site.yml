# A site's playbook. It is run in check mode, for real, and again.
- hosts: localhost
  gather_facts: false
  tasks:
    - name: A template, with all settings in forms that the daemon stores otherwise
      pollux.cluster.guest:
        name: template
        kernel: builtin:ledger
        cmdline: db_password=hunter2
        memory: 2048k
        cpus: 2
        disks: [{size: 1MiB, serial: first}, {size: 4096B, bus: virtio, storage: default}]
        networks: [{bridge: lan, mac: 52-54-00-AB-CD-EF}, {bridge: lan, model: e1000}]
        cdrom: none
        clock: utc
        on_panic: restart
        stop_timeout: 90
        unprotected_max: 1800
        tags: [web, gold, web]
        note: |
          Ask {% raw %}{{ 6 * 7 }}{% endraw %} first.
    - name: A guest that runs
      pollux.cluster.guest: {name: g, state: protected, kernel: "builtin:ledger", memory: 1M, disks: [{size: 4K}], networks: [{bridge: lan}, {bridge: dmz}]}
    - name: Its backups
      pollux.cluster.backup_plan: {guest: g, directory: "{{ backups }}", schedule: "{{ schedule }}", keep: 3, keep_yearly: 10, keep_daily: 0, allow_deletion: true}
