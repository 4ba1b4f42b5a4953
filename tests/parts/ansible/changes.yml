# Changes of what site.yml has made. It is run in check mode, for real, and again.
- hosts: localhost
  gather_facts: false
  tasks:
    - name: What has to wait for a stop does not stop the guest, and is requested once
      pollux.cluster.guest: {name: g, state: started, memory: 2M, on_panic: keep, start_after: [template], networks: [{bridge: dmz, model: e1000}]}
    - name: A copy with other devices
      pollux.cluster.guest:
        {name: copy, clone: template, hosts: [b, a], cpus: 1, disks: [{size: 2M}, {size: 4K}, {size: 8K}], networks: [{bridge: dmz, vlan: 20, model: e1000}], unprotected_max: 600}
    - name: A snapshot
      pollux.cluster.snapshot: {guest: template, name: before, keep: 3600}
    - name: The guest leaves its host
      pollux.cluster.maintenance: {host: a, note: new kernel}
