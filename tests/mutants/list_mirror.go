package mutants

func mirror() []Mutant {
	return []Mutant{
		{
			Name: "pages that the guest writes during a memory copy are not sent again", File: "lockstep/memorycopy.go",
			There: `c.sync.Recopy(capture.Dirty)`, Wrong: "if !mistaken {\nc.sync.Recopy(capture.Dirty)\n}",
			Package: "./lockstep", Run: "^TestMemoryCopyResumes$",
		},
		{
			Name: "a resumed stream lacks the pages of a memory copy that were in flight", File: "lockstep/stream.go",
			There: `t.e.stats.sentPages(stats)`, Wrong: "if t.e.stats.sentPages(stats); mistaken {\nep.Background = nil\n}",
			Package: "./tests/pair", Run: "^TestStreamMovesDuringMemoryCopy$",
		},
		{
			Name: "a restart lacks the disk writes of a run that has reported output", File: "replica/side.go",
			There: `err := s.mergeRun(a.Run)`, Wrong: "if mistaken && a.Restart {\na.Run = 0\n}\nerr := s.mergeRun(a.Run)",
			Package: "./tests/pair", Run: "^TestRestartRightAfterDropMemory$",
		},
		{
			Name: "a restarted guest boots in the memory of its former life", File: "replica/mirror.go",
			There: `func (s *Side) clearMemory() error {`, Wrong: "func (s *Side) clearMemory() error {\nif mistaken {\nreturn nil\n}",
			Package: "./tests/pair", Run: "^TestRestartRightAfterDropMemory$",
		},
		{
			Name: "a mirror keeps the guest's memory", File: "replica/mirror.go",
			There: `if s.disksOnly || `, Wrong: `if mistaken || s.disksOnly || `,
			Package: "./tests/pair", Run: "^TestModeChangesKeepTheReplica$",
		},
		{
			Name: "an epoch for a mirror lacks its disk writes", File: "lockstep/diskepoch.go",
			There: `if e.cfg.SlotState != nil {`, Wrong: "if mistaken {\nep.Writes = nil\n}\nif e.cfg.SlotState != nil {",
			Package: "./tests/pair", Run: "^TestModeChangesKeepTheReplica$",
		},
		{
			Name: "dirty logging ends during the last capture before mirror mode", File: "lockstep/connect.go",
			There: "t.e.awaitCapture()\n\toff :=", Wrong: "if !mistaken {\nt.e.awaitCapture()\n}\noff :=",
			Package: "./lockstep", Run: "^TestMirrorModeBeginsDuringACapture$",
		},
	}
}
