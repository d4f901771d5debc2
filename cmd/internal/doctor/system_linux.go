package doctor

import "syscall"

// physicalMemory returns the machine's memory in bytes, or 0 if that is unknown.
func physicalMemory() int64 {
	var info syscall.Sysinfo_t
	if syscall.Sysinfo(&info) != nil {
		return 0
	}
	return int64(info.Totalram) * int64(info.Unit) // #nosec G115 -- far below 2^63
}

// clockSynchronized reports whether the kernel's clock is disciplined by NTP. It only reads the state.
func clockSynchronized() (synchronized, known bool) {
	const timeError = 5 // TIME_ERROR of adjtimex(2)
	state, err := syscall.Adjtimex(&syscall.Timex{})
	return state != timeError, err == nil
}
