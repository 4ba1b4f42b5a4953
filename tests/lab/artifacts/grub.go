package artifacts

// Where Debian's packages grub-pc-bin and grub-efi-amd64-bin have GRUB's modules.
const (
	GRUBForBIOS = "/usr/lib/grub/i386-pc"
	GRUBForUEFI = "/usr/lib/grub/x86_64-efi"
)
