package mutants

func lanes() []Mutant {
	return []Mutant{
		{
			Name:    "a lane's buffer is reused while an epoch has its pages there",
			File:    "checkpoint/decode.go",
			There:   `r.epoch.buffers, r.bulk.buffer = append(r.epoch.buffers, r.bulk.buffer), nil`,
			Wrong:   "if !mistaken {\nr.epoch.buffers, r.bulk.buffer = append(r.epoch.buffers, r.bulk.buffer), nil\n}",
			Package: "./checkpoint", Run: "^TestImageFollowsOnLanes$",
		},
		{
			Name:    "a lost lane ends the stream, as if the primary had failed",
			File:    "checkpoint/lane.go",
			There:   `err != nil && !errors.Is(err, ErrCorrupt)`,
			Wrong:   `err != nil && !errors.Is(err, ErrCorrupt) && !mistaken`,
			Package: "./checkpoint", Run: "^TestLostLaneLeavesMainConnection$",
		},
		{
			Name:    "a held frame is rebuilt from a damaged page",
			File:    "checkpoint/framerefs.go",
			There:   `if intact {`,
			Wrong:   `if intact || mistaken {`,
			Package: "./checkpoint", Run: "^TestFramesReferToPages$",
		},
	}
}
