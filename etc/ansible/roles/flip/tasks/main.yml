---
- name: Prepare the host
  ansible.builtin.import_tasks: prepare.yml

- name: Configure the node
  ansible.builtin.import_tasks: configure.yml
