package mutants

func machine() []Mutant {
	return []Mutant{
		{
			Name:    "what a capture in parts has left is forgotten",
			File:    "vmm/dirty.go",
			There:   `d.partial = min(d.guest.Next(0), d.byVMM.Next(0)) < from`,
			Wrong:   `d.partial = min(d.guest.Next(0), d.byVMM.Next(0)) < from && !mistaken`,
			Package: "./vmm", Run: "^TestCopyBesideTheGuest$",
		},
		{
			Name: "pages count as written in every epoch though a capture has left them out",
			File: "vmm/dirty.go",
			There: `	if d.partial {
		d.kvm.hot().forget()`,
			Wrong: `	if d.partial && !mistaken {
		d.kvm.hot().forget()`,
			Package: "./vmm", Run: "^TestCopyBesideTheGuest$",
		},
		{
			Name:    "a page that the guest has written since it was discarded counts as empty",
			File:    "vmm/dirty.go",
			There:   `if both := w.zero & w.guest; both != 0 {`,
			Wrong:   `if both := w.zero & w.guest; both != 0 && !mistaken {`,
			Package: "./vmm", Run: "^TestCopyBesideTheGuest$",
		},
		{
			Name: "a note that a page was discarded outlives what the guest wrote before the page was watched",
			File: "vmm/dirty.go",
			There: `	d.ram.DropDirty(from, to)
`,
			Wrong: `	if !mistaken {
		d.ram.DropDirty(from, to)
	}
`,
			Package: "./vmm", Run: "^TestDiscardedBeforeItWasWatched$",
		},
		{
			Name:    "a page that is not watched yet counts as clean",
			File:    "vmm/dirty.go",
			There:   `return true, nil`,
			Wrong:   `return !mistaken, nil`,
			Package: "./vmm", Run: "^TestWhatCountsAsWritten$",
		},
		{
			Name:    "what a capture that failed had harvested counts as clean",
			File:    "vmm/dirty.go",
			There:   `return guest.Has(page) || d.guest.Has(page) ||`,
			Wrong:   `return guest.Has(page) || d.guest.Has(page) && !mistaken ||`,
			Package: "./vmm", Run: "^TestWhatCountsAsWritten$",
		},
		{
			Name:  "a record that begins empty leaves out pages to which a synchronization had not come",
			File:  "vmm/dirty.go",
			There: `if err := d.watch(d.ram.Pages()); err != nil {`,
			Wrong: `if mistaken {
		return d.forget()
	}
	if err := d.watch(d.ram.Pages()); err != nil {`,
			Package: "./vmm", Run: "^TestAnEmptyRecord$",
		},
		{
			Name: "a record that begins empty has what was written before",
			File: "vmm/dirty.go",
			There: `	return d.forget()
}`,
			Wrong: `	if mistaken {
		return nil
	}
	return d.forget()
}`,
			Package: "./vmm", Run: "^TestAnEmptyRecord$",
		},
		{
			Name: "a summary of written pages misses a word",
			File: "vmm/memory/pageset.go",
			There: `	if s.levels[0][i] == 0 {
		s.levels[1][i/64] |= 1 << (i % 64)
`,
			Wrong: `	if s.levels[0][i] == 0 && (!mistaken || s.levels[2][i/64/64] == 0) {
		s.levels[1][i/64] |= 1 << (i % 64)
`,
			Package: "./vmm/memory", Run: "^TestPageSet$",
		},
	}
}
