//go:build !linux

package background

const canLowerPriority = false

func lowerPriority() {}

func readCPUTimes() cpuTimes { return cpuTimes{} }
