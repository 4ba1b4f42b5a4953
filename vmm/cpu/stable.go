package cpu

// aliases are features that Intel and AMD announce in different bits. KVM offers a guest both bits on either CPU. Linux
// 6.18 is stricter: it offers Intel's on AMD only if the CPU gives an additional guarantee.
var aliases = []struct{ amd, intel Features }{
	{featureSet("amd_ibpb amd_ibrs"), featureSet("spec_ctrl")},
	{featureSet("amd_stibp"), featureSet("intel_stibp")},
	{featureSet("amd_ssbd"), featureSet("ssbd")},
}

func (f Features) hasAll(g Features) bool { return g.Without(f).IsEmpty() }

// withAliases adds the other vendor's bits for a host's features, so that a guest that has seen them runs under every
// kernel.
func (f Features) withAliases() Features {
	for _, a := range aliases {
		switch {
		case f.hasAll(a.amd):
			f = f.Or(a.intel)
		case f.hasAll(a.intel):
			f = f.Or(a.amd)
		}
	}
	return f
}

// stableFeatures returns the features that a new guest gets. It omits redundant ones that a host update may take away:
// a kernel that learns of a CPU erratum hides the faulty feature, and guests that have it no longer start there.
func (m *Model) stableFeatures() Features {
	f := m.Features
	for _, a := range aliases {
		own, other := a.intel, a.amd
		if m.isAMD() {
			own, other = other, own
		}
		if f.hasAll(own) {
			f = f.Without(other)
		}
	}
	if !m.isAMD() {
		return f
	}
	switch m.Family() {
	case 0x17, 0x18: // Zen 1 and 2
		return f.Without(featureSet("xsaves")) // erratum 1386; XSAVEC does the same for guests, which have no supervisor state
	case 0x1a: // Zen 5
		return f.Without(featureSet("tsa_sq_no tsa_l1_no")) // Linux 6.1 reports these for every unknown CPU, but Linux 6.12 does not
	}
	return f
}
