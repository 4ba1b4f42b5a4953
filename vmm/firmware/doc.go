// Package firmware provides the devices that UEFI firmware needs: the flash memory that holds its code and variables,
// and QEMU's firmware configuration device (fw_cfg), which describes the machine. The firmware itself is unmodified
// OVMF from the distribution, in its build with 4 MiB of flash and without system management mode. SeaBIOS, also
// unmodified, runs from the same flash memory (bios.go).
//
// Sources: QEMU, docs/specs/fw_cfg.rst (the device) and hw/acpi/bios-linker-loader.c's description of etc/table-loader;
// Intel 28F640J3 StrataFlash data sheet (command set 0001h) and JEDEC JESD68 (CFI); edk2, OvmfPkg/README and
// OvmfPkg/QemuFlashFvbServicesRuntimeDxe for the parts that OVMF uses.
//
// The device lock guards everything, including constructors.
package firmware
