# Ansible ignores the plugins of a role in a collection, until the role is included by its path. load.yml includes this
# empty list that way, which makes them available under ansible.legacy.
---
[]
