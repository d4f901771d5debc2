package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
)

// The container image replaces built-in defaults with these variables. Unlike the others, they rank below the file.
const (
	DefaultDataDirVariable = "MEMORY_GRAPH_DEFAULT_DATA_DIR"
	DefaultHostVariable    = "MEMORY_GRAPH_DEFAULT_HOST"
)

// fromImage sets each flag that is still unset from the image's default, if it has one.
func fromImage(cmd *cobra.Command, getenv func(string) string, from Origins) error {
	for _, s := range []envBinding{
		{name: DefaultDataDirVariable, flag: "data-dir"},
		{name: DefaultHostVariable, flag: "grpc-host"},
		{name: DefaultHostVariable, flag: "metrics-host"},
	} {
		value := getenv(s.name)
		if value == "" || from[s.flag] != "" || cmd.Flags().Lookup(s.flag) == nil {
			continue
		}
		if s.flag == "data-dir" && holdsNode(DefaultDataDir) && !holdsNode(value) {
			continue // the container has its own working directory, and its data there
		}
		from[s.flag] = "default " + s.name
		if err := s.set(cmd, value); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

// keepImageData prevents a container from starting empty after an upgrade. Up to release 0.3.0, the image's command
// overrode DB_PATH and the file of MEMORY_GRAPH_CONFIG, so the data may be in the image's directory although they name
// another. A flag replaced that command, and so has always been obeyed.
func keepImageData(dir *string, getenv func(string) string, from Origins) (warnings []string) {
	imageDir := getenv(DefaultDataDirVariable)
	origin := from["data-dir"]
	byConfigFlag := from[flagConfig] != "" && !strings.HasPrefix(origin, "environment ")
	byFlag := strings.HasPrefix(origin, "flag ") || byConfigFlag
	if imageDir == "" || byFlag {
		return nil
	}
	if !holdsNode(imageDir) || sameDirectory(imageDir, *dir) {
		return nil
	}
	if holdsNode(*dir) {
		return []string{fmt.Sprintf("using %s (%s), although %s holds a node too", *dir, origin, imageDir)}
	}
	warning := fmt.Sprintf("using %[1]s, which holds a node, instead of %[2]s (%[3]s), which holds none that user %[4]d can read; "+
		"to switch, stop the server and move the files, or pass --data-dir %[2]s to start empty", imageDir, *dir, origin, os.Geteuid())
	*dir = imageDir
	from["data-dir"] = "existing node in " + DefaultDataDirVariable + ", instead of " + origin
	return []string{warning}
}

// holdsNode also counts a corrupt or half-restored node, which the server must report instead of using another.
func holdsNode(dir string) bool {
	folder := identity.Folder(dir)
	if log, _ := os.ReadDir(folder.Raft()); len(log) > 0 {
		return true
	}
	if _, err := os.Stat(folder.Meta()); !errors.Is(err, fs.ErrNotExist) {
		return err == nil
	}
	_, err := identity.Load(folder)
	return errors.Is(err, identity.ErrRestoring)
}

func sameDirectory(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

// LoadDataDir completes dir, the --data-dir of a command for a stopped node, from the environment as a server would.
func LoadDataDir(cmd *cobra.Command, dir *string, getenv func(string) string) (warnings []string, err error) {
	if cmd.Flags().Changed("data-dir") {
		return nil, nil
	}
	value := getenv("DB_PATH")
	if value == "" {
		return nil, fromImage(cmd, getenv, Origins{})
	}
	if err := cmd.Flags().Set("data-dir", value); err != nil {
		return nil, fmt.Errorf("DB_PATH: %w", err)
	}
	return keepImageData(dir, getenv, Origins{"data-dir": "environment DB_PATH"}), nil
}
