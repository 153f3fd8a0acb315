---
# ansible-playbook -i inventory.yml playbook.yml
#
# A reload on the first host changes the whole cluster, and every host must accept the change. All
# hosts therefore get the new version and its permissions before any gets the configuration.
- name: Install or upgrade flip
  hosts: flip
  serial: 1
  become: true
  gather_facts: false
  tasks:
    - name: Prepare the host
      ansible.builtin.import_role:
        name: flip
        tasks_from: prepare

- name: Configure flip
  hosts: flip
  serial: 1
  become: true
  gather_facts: false
  tasks:
    - name: Configure the node
      ansible.builtin.import_role:
        name: flip
        tasks_from: configure
