---
# meta/argument_specs.yml describes these: ansible-doc -t role -r roles flip
flip_package: ""
flip_package_version: ""
flip_wheel: ""
flip_python: python3.15
flip_pip_args: []
flip_cloud_sdk: ""
flip_cloud_env: ""
flip_instance: ""
flip_script_users: false
flip_rotate_key: false
flip_overwrite: false
flip_ignore_alarms: []
flip_health_retries: 60
