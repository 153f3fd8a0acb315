---
# Prints the command that finishes the installation. rpm counts a package as installed although its
# script has failed or has never run, and the flip command is then still the old version.
- name: Look for an unfinished installation
  ansible.builtin.shell: |
    home=/usr/lib/flip-ha
    is_switched() {
      for metadata in "$home"/payload/lib/python3/dist-packages/flip-*.dist-info; do
        [ -d "$home/runtimes/library/${metadata##*/}" ] || return
      done
    }
    if [ -n "$(dpkg --audit flip-ha 2>/dev/null)" ]; then
      echo dpkg --configure flip-ha
    elif [ -x "$home/maintainer/configure" ] && { [ -e "$home/upgrade-failed" ] || ! is_switched; }; then
      echo "$home/maintainer/configure"
    fi
  register: flip_audit
  changed_when: false
  check_mode: false
