package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

// tier determines when a job runs.
type tier string

const (
	core    tier = "core"    // in every CI run
	queue   tier = "queue"   // in CI if there is time, and in `make check`
	release tier = "release" // only in `make release-check`
)

// fullLoad is the load of a job that runs alone.
const fullLoad = 100

// job is a shell command that passes or fails as a whole.
type job struct {
	name     string
	tier     tier
	command  string
	duration time.Duration // the estimate in the list
	load     int           // percent of the machine
	dirs     []string      // a change in one of them outdates the last pass
	split    string
	shards   int // if positive, the job repeats that fraction of its packages' tests
	entries  []entry
}

func (j *job) set(key, value string) (err error) {
	switch key {
	case string(core), string(queue), string(release):
		j.tier, j.command = tier(key), value
	case "time":
		j.duration, err = time.ParseDuration(value)
	case "load":
		if j.load, err = strconv.Atoi(value); err != nil || j.load < 1 || j.load > fullLoad {
			return fmt.Errorf("load must be between 1 and %d", fullLoad)
		}
	case "dirs":
		j.dirs = strings.Fields(value)
	case "split":
		if j.split = value; value != "line" && value != "test" {
			if j.shards, err = strconv.Atoi(value); err != nil || j.shards < 1 {
				return errors.New("split must be line, test or a number of jobs")
			}
		}
	default:
		return fmt.Errorf("unknown setting %q: use core, queue, release, time, load, dirs or split", key)
	}
	return err
}

// addJobs adds the jobs of a suite: none without a command, otherwise one, or one for each line, test or shard.
func (l *list) addJobs(root fs.FS, suite job) error {
	switch {
	case suite.command == "" && suite.duration == 0:
		return nil
	case suite.command == "" || suite.duration <= 0:
		return errors.New("a job needs both a command and a time")
	case suite.tier == core:
		suite.dirs = []string{"."}
	}
	jobs := []job{suite}
	entries := l.lookup(suite.name)
	for i, e := range entries {
		if i > 0 && (suite.split == "test" || suite.split == "line" && e.line != entries[i-1].line) {
			jobs = append(jobs, suite)
		}
		j, dir := &jobs[len(jobs)-1], strings.TrimSuffix(e.pkg, "/...")
		if suite.split == "test" {
			j.name += "/" + e.topLevel().name
		} else if suite.split == "line" && len(j.entries) == 0 {
			j.name += "/" + dir
		}
		j.entries, j.dirs = append(j.entries, e), slices.Compact(append(slices.Clone(j.dirs), dir))
	}
	if suite.shards > 0 {
		if jobs = l.shard(jobs[0]); len(jobs) < suite.shards {
			return errors.New("split exceeds the number of tests: lower it, or list packages such as ./vmm")
		}
	}
	for _, j := range jobs {
		if slices.ContainsFunc(l.jobs, func(other job) bool { return other.name == j.name }) {
			return fmt.Errorf("two jobs are named %s: rename or merge them", j.name)
		}
		if len(j.dirs) == 0 {
			return errors.New("a job needs dirs or tests")
		}
		for _, dir := range j.dirs {
			if _, err := fs.Stat(root, dir); err != nil {
				return fmt.Errorf("correct or remove the directory: %w", err)
			}
		}
		l.jobs = append(l.jobs, j)
	}
	return nil
}

// shard divides the tests of a job's packages among numbered jobs.
func (l *list) shard(whole job) []job {
	tests := slices.DeleteFunc(l.sortedTests(), func(t test) bool {
		return !slices.ContainsFunc(whole.entries, func(e entry) bool { return e.test == test{pkg: t.pkg} })
	})
	whole.entries = nil
	jobs := slices.Repeat([]job{whole}, min(whole.shards, len(tests)))
	for i, t := range tests {
		j := &jobs[i%len(jobs)]
		j.name, j.entries = fmt.Sprintf("%s/%d", whole.name, i%len(jobs)+1), append(j.entries, entry{test: t})
	}
	return jobs
}

// owns reports whether the job lists t, or the test that t is a subtest of.
func (j job) owns(t test) bool {
	return j.shards == 0 && slices.ContainsFunc(j.entries, func(e entry) bool { return e.topLevel() == t.topLevel() })
}

// affectedBy reports whether one of the files is in the job's directories. Dependencies affect every job.
func (j job) affectedBy(files []string) bool {
	return slices.ContainsFunc(files, func(file string) bool {
		if strings.HasSuffix(file, "_test.go") && !j.mayTest(path.Dir(file)) {
			return false
		}
		return file == "go.mod" || slices.ContainsFunc(j.dirs, func(dir string) bool { return within(file, dir) })
	})
}

// mayTest reports whether the job can run tests of the package. A job that lists no tests can run any.
func (j job) mayTest(pkg string) bool {
	return len(j.entries) == 0 || slices.ContainsFunc(j.entries, func(e entry) bool {
		tree, recursive := strings.CutSuffix(e.pkg, "/...")
		return e.pkg == pkg || recursive && within(pkg, tree)
	})
}

func within(name, dir string) bool { return dir == "." || strings.HasPrefix(name+"/", dir+"/") }
