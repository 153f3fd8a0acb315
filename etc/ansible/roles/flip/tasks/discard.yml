---
- name: Remove the candidate's files
  ansible.builtin.file:
    path: "{{ item }}"
    state: absent
  loop:
    - "{{ flip_candidate_key }}"
    - "{{ flip_candidate }}"
  changed_when: false
  check_mode: false
  diff: false
