- name: Find the package manager
  ansible.builtin.setup: {gather_subset: ["!all", "!min", pkg_mgr]}
- name: Upgrade all packages with apt
  ansible.builtin.apt: {update_cache: true, upgrade: safe}
  when: ansible_facts.pkg_mgr == 'apt'
  become: true
- name: Upgrade all packages
  ansible.builtin.package: {name: "*", state: latest}
  when: ansible_facts.pkg_mgr != 'apt'
  become: true
- name: Reboot
  ansible.builtin.reboot: {reboot_timeout: 3600}
  become: true
