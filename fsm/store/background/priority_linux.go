package background

import (
	"os"

	"golang.org/x/sys/unix"
)

const canLowerPriority = true

// niceIncrement leaves the work about a tenth of a core that it shares with one other thread.
const niceIncrement = 10

// setPriority is replaced in a test.
var setPriority = unix.Setpriority

// lowerPriority sets the priority of the calling thread below that of the process. A failure costs only latency.
func lowerPriority() {
	thread := unix.Gettid()
	if thread == unix.Getpid() { // the main thread stands for the process
		return
	}
	if nice, err := niceOf(unix.Getpid()); err == nil {
		_ = setPriority(unix.PRIO_PROCESS, thread, nice+niceIncrement) // the kernel caps the value
	}
}

func niceOf(thread int) (int, error) {
	priority, err := unix.Getpriority(unix.PRIO_PROCESS, thread)
	return 20 - priority, err // getpriority(2): the system call returns 40 to 1
}

func readCPUTimes() cpuTimes {
	var allowed unix.CPUSet
	stat, err := os.ReadFile("/proc/stat")
	if err != nil || unix.SchedGetaffinity(0, &allowed) != nil {
		return cpuTimes{}
	}
	return parseCPUTimes(string(stat), allowed.IsSet)
}
