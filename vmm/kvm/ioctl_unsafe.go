package kvm

import "unsafe"

// ioctl numbers, from include/uapi/linux/kvm.h for x86-64.
const (
	ioGetAPIVersion          = 0xae00
	ioCreateVM               = 0xae01
	ioGetMSRIndexList        = 0xc004ae02
	ioCheckExtension         = 0xae03
	ioGetVCPUMmapSize        = 0xae04
	ioGetSupportedCPUID      = 0xc008ae05
	ioGetMSRFeatureIndexList = 0xc004ae0a
	ioCreateVCPU             = 0xae41
	ioGetDirtyLog            = 0x4010ae42
	ioSetUserMemoryRegion    = 0x4020ae46
	ioSetTSSAddr             = 0xae47
	ioSetIdentityMapAddr     = 0x4008ae48
	ioCreateIRQChip          = 0xae60
	ioIRQLine                = 0x4008ae61
	ioGetIRQChip             = 0xc208ae62
	ioSetIRQChip             = 0x8208ae63
	ioSetGSIRouting          = 0x4008ae6a
	ioIOEventFD              = 0x4040ae79
	ioCreatePIT2             = 0x4040ae77
	ioSetClock               = 0x4030ae7b
	ioGetClock               = 0x8030ae7c
	ioRun                    = 0xae80
	ioGetRegs                = 0x8090ae81
	ioSetRegs                = 0x4090ae82
	ioGetSregs               = 0x8138ae83
	ioSetSregs               = 0x4138ae84
	ioTranslate              = 0xc018ae85
	ioGetMSRs                = 0xc008ae88
	ioSetMSRs                = 0x4008ae89
	ioSetSignalMask          = 0x4004ae8b
	ioGetLAPIC               = 0x8400ae8e
	ioSetLAPIC               = 0x4400ae8f
	ioSetCPUID2              = 0x4008ae90
	ioGetCPUID2              = 0xc008ae91
	ioSetUpMCE               = 0x4008ae9c
	ioGetMPState             = 0x8004ae98
	ioSetMPState             = 0x4004ae99
	ioGetVCPUEvents          = 0x8040ae9f
	ioGetPIT2                = 0x8070ae9f
	ioSetVCPUEvents          = 0x4040aea0
	ioKVMClockCtrl           = 0xaead
	ioSetPIT2                = 0x4070aea0
	ioGetDebugRegs           = 0x8080aea1
	ioSetDebugRegs           = 0x4080aea2
	ioSetTSCKHz              = 0xaea2
	ioGetTSCKHz              = 0xaea3
	ioEnableCap              = 0x4068aea3
	ioGetXSAVE               = 0x9000aea4
	ioSetXSAVE               = 0x5000aea5
	ioSignalMSI              = 0x4020aea5
	ioGetXCRs                = 0x8188aea6
	ioSetXCRs                = 0x4188aea7
	ioClearDirtyLog          = 0xc018aec0
	ioSetMSRFilter           = 0x4188aec6
	ioResetDirtyRings        = 0xaec7
	ioGetSregs2              = 0x8140aecc
	ioSetSregs2              = 0x4140aecd
	ioGetStatsFD             = 0xaece
	ioPreFault               = 0xc040aed5
	ioGetXSAVE2              = 0x9000aecf
	ioSetDeviceAttr          = 0x4018aee1
	ioGetDeviceAttr          = 0x4018aee2
	ioHasDeviceAttr          = 0x4018aee3
)

func addressOf(b []byte) uint64 { return uint64(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) }
