---
# The package starts and restarts no daemon.
- name: Install the package
  when: host_plan.install and package_installed is not defined
  block:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ plan.package }}"
        dest: /var/cache/nsqraft.deb
        mode: "0644"

    # The apt module would skip another build of the same version. Unattended upgrades can hold dpkg's lock for minutes.
    - name: Run dpkg as soon as its lock is free
      ansible.builtin.command: dpkg --force-confold --install /var/cache/nsqraft.deb
      environment:
        LC_ALL: C
      register: dpkg
      until: dpkg.stderr | default('') is not search('locked by')
      retries: 120
      delay: 5
      changed_when: true

    - name: Remove the copy of the package
      ansible.builtin.file:
        path: /var/cache/nsqraft.deb
        state: absent

    - name: Remember the installation
      ansible.builtin.set_fact:
        package_installed: true
