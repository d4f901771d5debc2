package module

import (
	"encoding/binary"
	"fmt"
)

// Limits on code, far above what compilers produce.
const (
	// maxFunctionBytes and maxBlocks limit compile time, which is quadratic in the blocks of a function. Compilation
	// can be cancelled only between functions.
	maxFunctionBytes = 1 << 20
	maxBlocks        = 4096
	// maxTableEntries limits the total size of all tables. An entry uses 8 bytes of host memory.
	maxTableEntries = 1 << 20
)

// Sections of a module, in their required order.
const (
	sectionCustom   = 0
	sectionType     = 1
	sectionImport   = 2
	sectionFunction = 3
	sectionTable    = 4
	sectionMemory   = 5
	sectionGlobal   = 6
	sectionExport   = 7
	sectionStart    = 8
	sectionElement  = 9
	sectionCount    = 12
	sectionCode     = 10
	sectionData     = 11
)

// Names of the exports that confine adds for the host.
const (
	exportStop  = "mg:stop"
	exportStart = "mg:start"
)

// confine rewrites code so that it can always be interrupted, and rejects code that exceeds the limits.
//
// Machine code cannot be preempted, so it blocks the garbage collector and with it the whole server. Wazero can check
// for timeouts at loop headers, but that misses exponential recursion, and costs more than a plugin's own work. Each
// module gets a [meter] instead.
//
// Tables may not grow, because no limit counts their host memory. The start function becomes an ordinary export. Names
// and debug data are stripped.
func confine(code []byte, memoryPages uint32) ([]byte, error) {
	sections := map[byte][]byte{}
	err := eachSection(code, func(id byte, body, _ []byte) error {
		if id != sectionCustom && sections[id] != nil || id > sectionCount {
			return fmt.Errorf("%w: section %d is duplicated or of an unsupported kind", ErrInvalid, id)
		}
		sections[id] = body
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, id := range []byte{sectionType, sectionFunction, sectionMemory, sectionExport, sectionCode} {
		if sections[id] == nil {
			return nil, fmt.Errorf("%w: a plugin needs types, functions, memory and exports", ErrInvalid)
		}
	}
	if err := checkMemory(sections[sectionMemory], memoryPages); err != nil {
		return nil, err
	}
	if sections[sectionTable], err = fixTables(sections[sectionTable]); err != nil {
		return nil, err
	}
	if err := addMeter(sections); err != nil {
		return nil, err
	}
	out := append(make([]byte, 0, len(code)+len(code)/8), magic...)
	for _, id := range []byte{
		sectionType, sectionImport, sectionFunction, sectionTable, sectionMemory, sectionGlobal, sectionExport, sectionElement, sectionCount,
		sectionCode, sectionData,
	} {
		if body := sections[id]; body != nil {
			out = appendSection(out, id, body)
		}
	}
	return out, nil
}

// cutLimits consumes the limits of a table or a memory from the front of b, and returns the lower one.
func cutLimits(b []byte) (least uint32, rest []byte, err error) {
	if len(b) == 0 || b[0] > 1 {
		return 0, nil, fmt.Errorf("%w: unsupported kind of limits", ErrInvalid)
	}
	bounded := b[0] == 1
	least, b, err = cutCount(b[1:])
	if err == nil && bounded {
		_, b, err = cutCount(b)
	}
	return least, b, err
}

func checkMemory(body []byte, pages uint32) error {
	n, body, err := cutCount(body)
	for ; err == nil && n > 0; n-- {
		var least uint32
		least, body, err = cutLimits(body)
		if err == nil && least > pages {
			err = fmt.Errorf("%w: initial memory is %d KiB, the limit is %d", ErrInvalid, uint64(least)*pageKiB, uint64(pages)*pageKiB)
		}
	}
	return err
}

func fixTables(body []byte) ([]byte, error) {
	if body == nil {
		return nil, nil
	}
	n, body, err := cutCount(body)
	out := binary.AppendUvarint(nil, uint64(n))
	total := uint64(0)
	for ; err == nil && n > 0; n-- {
		if len(body) == 0 {
			return nil, fmt.Errorf("%w: a table without a type", ErrInvalid)
		}
		out = append(out, body[0], 1)
		var least uint32
		least, body, err = cutLimits(body[1:])
		out = binary.AppendUvarint(binary.AppendUvarint(out, uint64(least)), uint64(least))
		total += uint64(least)
		if total > maxTableEntries {
			return nil, fmt.Errorf("%w: tables of more than %d entries", ErrInvalid, maxTableEntries)
		}
	}
	return out, err
}

// countImports counts a module's imports. The host provides only functions.
func countImports(body []byte) (uint32, error) {
	if body == nil {
		return 0, nil
	}
	total, body, err := cutCount(body)
	for n := total; err == nil && n > 0; n-- {
		if _, body, err = cutBytes(body); err != nil {
			break
		}
		if _, body, err = cutBytes(body); err != nil {
			break
		}
		if len(body) == 0 || body[0] != 0 {
			return 0, fmt.Errorf("%w: imports something other than a function", ErrInvalid)
		}
		_, body, err = cutCount(body[1:])
	}
	return total, err
}

// grown returns a section with one or more entries appended.
func grown(body []byte, entries ...[]byte) ([]byte, uint32, error) {
	if body == nil {
		body = []byte{0}
	}
	n, rest, err := cutCount(body)
	out := append(binary.AppendUvarint(nil, uint64(n)+uint64(len(entries))), rest...)
	for _, e := range entries {
		out = append(out, e...)
	}
	return out, n, err
}
