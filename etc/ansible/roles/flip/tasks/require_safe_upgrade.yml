---
# This also keeps a second run from taking a version that broke one host to the next.
- name: Refuse to upgrade an impaired cluster
  ansible.builtin.assert:
    that: flip_upgrade_risks | length == 0
    fail_msg: >-
      An upgrade is unsafe now: {{ flip_upgrade_risks | join('; ') }}. Correct this, or list the codes
      in flip_ignore_alarms.
    quiet: true
