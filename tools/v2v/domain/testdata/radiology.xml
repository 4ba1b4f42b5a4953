<domain type='kvm'>
  <name>radiology</name>
  <uuid>b6b1c7a4-0f5e-4a51-8a44-0c1d2e3f4a5b</uuid>
  <memory unit='GiB'>4</memory>
  <currentMemory unit='GiB'>2</currentMemory>
  <vcpu placement='static'>2</vcpu>
  <os>
    <type arch='x86_64' machine='pc-q35-7.2'>hvm</type>
    <loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
    <nvram>/var/lib/libvirt/qemu/nvram/radiology_VARS.fd</nvram>
  </os>
  <features><acpi/><apic/><hyperv mode='custom'/></features>
  <cpu mode='host-passthrough' check='none'><topology sockets='2' cores='1' threads='1'/></cpu>
  <clock offset='localtime'/>
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>preserve</on_crash>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2'/>
      <source file='/srv/radiology.qcow2'/>
      <target dev='vda' bus='virtio'/>
      <serial>IMAGES-1</serial>
    </disk>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw'/>
      <source dev='/dev/vg0/archive'/>
      <target dev='sda' bus='scsi'/>
      <readonly/>
    </disk>
    <disk type='file' device='cdrom'><source file='/srv/debian.iso'/><target dev='sdb' bus='sata'/></disk>
    <interface type='network'>
      <mac address='52:54:00:AA:BB:01'/>
      <source network='default'/>
      <model type='virtio'/>
      <driver name='vhost' queues='2'/>
    </interface>
    <interface type='bridge'>
      <mac address='52:54:00:aa:bb:02'/>
      <source bridge='modality'/>
      <model type='e1000e'/>
    </interface>
    <serial type='pty'/>
    <console type='pty'/>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <input type='tablet' bus='usb'/>
    <graphics type='vnc' port='-1'/>
    <video><model type='qxl'/></video>
    <hostdev mode='subsystem' type='pci'/>
    <memballoon model='virtio'/>
    <rng model='virtio'/>
    <panic model='isa'/>
    <watchdog model='ib700' action='reset'/>
  </devices>
  <launchSecurity type='sev'/>
</domain>
