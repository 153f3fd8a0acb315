---
argument_specs:
  main:
    short_description: Run prepare, then configure
    options: &options
      flip_config:
        type: dict
        required: true
        no_log: true
        description:
          - The content of flip.json. Only node-local settings may differ between hosts.
          - A C(key) in it is moved to the key file.
      flip_key:
        type: raw
        no_log: true
        description: The cluster key, or a list of keys. Required unless I(flip_config) has one.
      flip_package:
        type: str
        default: ""
        description:
          - A package of flip on the controller. dnf installs an .rpm, and apt any other file.
          - Without this, I(flip_package_version) and I(flip_wheel), flip must already be installed.
      flip_package_version:
        type: str
        default: ""
        description:
          - The version of flip-ha to install from a repository that the host already has.
          - The role uses apt if the host has it, and otherwise dnf.
      flip_wheel:
        type: str
        default: ""
        description: A wheel of flip on the controller, to be installed in /opt/flip.
      flip_python:
        type: str
        default: python3.15
        description:
          - The interpreter that creates /opt/flip for I(flip_wheel).
          - It must be version 3.15 or newer, with C(venv), and outside the home directories.
      flip_pip_args:
        type: list
        elements: str
        default: []
        description: More arguments for C(pip install), such as C(--find-links).
      flip_cloud_sdk:
        type: str
        default: ""
        choices: ["", aws, hetzner, openstack]
        description: The cloud whose SDK to install with I(flip_wheel). The packages have all three.
      flip_cloud_env:
        type: str
        default: ""
        no_log: true
        description:
          - The text of cloud.env, with the credentials for the setting C(cloud).
          - If it is empty, the role leaves that file alone.
      flip_instance:
        type: str
        default: ""
        description: A server ID, to run flip@ID.service instead of flip.service.
      flip_script_users:
        type: bool
        default: false
        description:
          - Allow the setting C(user). This removes the sandbox, and whoever has the cluster key can
            then run commands as root on the host.
      flip_rotate_key:
        type: bool
        default: false
        description: Replace the key of a running cluster. Otherwise a different key stops the play.
      flip_overwrite:
        type: bool
        default: false
        description: Undo changes that commands made to the cluster and that I(flip_config) lacks.
      flip_ignore_alarms:
        type: list
        elements: str
        default: []
        description: The codes of alarms that must not stop the play.
      flip_health_retries:
        type: int
        default: 60
        description: How often to ask a node for its health again, at intervals of a second.
  prepare:
    short_description: Install or upgrade flip, and grant the permissions that it needs
    options: *options
  configure:
    short_description: Deploy the configuration, and start or reload the node
    options: *options
