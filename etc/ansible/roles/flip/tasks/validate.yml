---
# The candidate is temporary, so it is also written in check mode, and is not a change.
- name: Write the candidate key
  ansible.builtin.template:
    src: flip.key.j2
    dest: "{{ flip_candidate_key }}"
    owner: "{{ flip_owner }}"
    group: "{{ flip_group }}"
    mode: "0640"
  changed_when: false
  check_mode: false
  diff: false
  no_log: true

- name: Write the candidate configuration
  ansible.builtin.template:
    src: flip.json.j2
    dest: "{{ flip_candidate }}"
    owner: "{{ flip_owner }}"
    group: "{{ flip_group }}"
    mode: "0640"
  vars:
    flip_override:
      key_file: "{{ flip_candidate_key }}"
  changed_when: false
  check_mode: false
  diff: false

- name: Check the candidate on this host
  ansible.builtin.command:
    argv: "{{ [flip_command, 'check', '--config', flip_candidate] + flip_id_option }}"
  changed_when: false
  check_mode: false
  ignore_errors: "{{ flip_is_unprepared }}"
