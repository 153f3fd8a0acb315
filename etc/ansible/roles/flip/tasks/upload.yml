---
- name: Create the directory for the package or wheel
  ansible.builtin.file:
    path: "{{ flip_cache }}"
    state: directory
    mode: "0755"

- name: Upload the package or wheel
  ansible.builtin.copy:
    src: "{{ flip_package or flip_wheel }}"
    dest: "{{ flip_upload_path }}"
    mode: "0644"
  register: flip_upload
  diff: false
