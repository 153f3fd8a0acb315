---
# A process keeps the sandbox that it started with, so compare it with the unit. Bit 7 is CAP_SETUID.
- name: Compare the node's sandbox with its unit
  ansible.builtin.shell: |
    set -e
    show() { systemctl show --value --property="$1" {{ flip_unit | quote }}; }
    pid=$(show MainPID)
    if [ "$pid" = 0 ]; then
      echo "The node is not run by {{ flip_unit }}. Stop it, or correct flip_instance." >&2
      exit 1
    fi
    has=$(( 0x$(awk '/^CapAmb/ {print $2}' "/proc/$pid/status") >> 7 & 1 ))
    case $(show AmbientCapabilities) in *cap_setuid*) wants=1 ;; *) wants=0 ;; esac
    [ "$has" = "$wants" ] || echo "script users"
    for device in $(show DeviceAllow); do
      case $device in /dev/*) [ ! -e "$device" ] || [ -e "/proc/$pid/root$device" ] || echo "$device" ;; esac
    done
  register: flip_sandbox
  changed_when: false
  check_mode: false

- name: Restart the unit with a handover
  when: flip_sandbox.stdout | length > 0
  block:
    - name: Require that the cluster can do without this node
      ansible.builtin.assert:
        that: flip_risks | length == 0
        fail_msg: "New permissions need a restart, which is unsafe now: {{ flip_risks | join('; ') }}"
        quiet: true
      vars:
        flip_risks: "{{ flip_before | flip_restart_obstacles(true, flip_ignored_codes) }}"

    - name: Restart the unit
      ansible.builtin.systemd:
        name: "{{ flip_unit }}"
        state: restarted
