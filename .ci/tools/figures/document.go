package main

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
)

// document renders a table below the hardware that it was measured on. Dates and versions are left to git.
func document(lines []line) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Hardware: %s.\n\n", machine())
	b.WriteString("| what | target | met | result | load before | command |\n|---|---|---|---|---|---|\n")
	for _, l := range lines {
		commands := make([]string, len(l.commands))
		for i, c := range l.commands {
			commands[i] = "`" + c + "`"
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n", l.name, l.target, l.met, cell(l.figure), l.load, strings.Join(commands, "<br>"))
	}
	return b.String()
}

// cell escapes text for a table cell.
func cell(s string) string { return strings.NewReplacer("|", `\|`, "\n", " ").Replace(s) }

// machine describes the hardware.
func machine() string {
	facts := []string{fmt.Sprintf("%d × %s", runtime.NumCPU(), lineOf("/proc/cpuinfo", "model name"))}
	if kb := lineOf("/proc/meminfo", "MemTotal"); kb != "" {
		facts = append(facts, kb+" of memory")
	}
	if out, err := exec.Command("uname", "-sr").Output(); err == nil {
		facts = append(facts, strings.TrimSpace(string(out)))
	}
	return strings.Join(append(facts, runtime.Version()), ", ")
}

// lineOf is the value of the first line `name : value`.
func lineOf(path, name string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(text)) {
		if key, value, found := strings.Cut(line, ":"); found && strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// loadAverage returns the load averages of the last minute and the last five.
func loadAverage() string {
	text, err := os.ReadFile("/proc/loadavg")
	fields := strings.Fields(string(text))
	if err != nil || len(fields) < 2 {
		return "?"
	}
	return fields[0] + ", " + fields[1]
}
