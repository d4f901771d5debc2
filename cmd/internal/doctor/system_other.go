//go:build !linux

package doctor

func physicalMemory() int64 { return 0 }

func clockSynchronized() (synchronized, known bool) { return false, false }
