package module

import (
	"encoding/binary"
	"fmt"
	"slices"
)

const (
	// meterPeriod is the number of code bytes executed between interrupt checks, on the order of 0.1 ms.
	meterPeriod = 1 << 20
	// indirectCost is the fuel cost of a call that may reach a host function.
	indirectCost = 1 << 15
	// bulkCost is the base fuel cost of a bulk instruction. Each 1<<bulkShift bytes cost one more unit.
	bulkCost  = 64
	bulkShift = 3
)

// Opcodes and type codes of the binary format.
const (
	opUnreachable = 0x00
	opBlock       = 0x02
	opLoop        = 0x03
	opIf          = 0x04
	opEnd         = 0x0b
	opCall        = 0x10
	opIndirect    = 0x11
	opDrop        = 0x1a
	opLocalSet    = 0x21
	opGlobalGet   = 0x23
	opGlobalSet   = 0x24
	opMemoryGrow  = 0x40
	opI32Const    = 0x41
	opI32LessThan = 0x48
	opI32Sub      = 0x6b
	opI32ShiftR   = 0x76
	opBulk        = 0xfc

	emptyBlock = 0x40
	typeI32    = 0x7f
	typeFunc   = 0x60
)

// A meter adds periodic interrupt checks to a module. Each loop iteration and function call subtracts its code size
// from a global fuel counter. When the fuel runs out, a check refills it, briefly leaves machine code (by growing the
// memory by zero pages) so that the garbage collector can run, and traps if the host has set the stop flag. Only loops
// and calls repeat, so the number of instructions between checks is bounded. Host functions take time proportional to
// the memory size, so a check follows every call of one.
type meter struct {
	imports uint32
	// globals is the number of the module's own globals. The fuel, the stop flag and a bulk instruction's size follow
	// them.
	globals uint32
	// checkFunc is the index of the interrupt check function.
	checkFunc uint32
}

// addMeter puts a meter into the sections of a module.
func addMeter(sections map[byte][]byte) (err error) {
	imports, err := countImports(sections[sectionImport])
	if err != nil {
		return err
	}
	var m meter
	var kind, functions uint32
	variable := []byte{typeI32, 1, opI32Const, 0, opEnd}
	if sections[sectionType], kind, err = grown(sections[sectionType], []byte{typeFunc, 0, 0}); err != nil {
		return err
	}
	if sections[sectionFunction], functions, err = grown(sections[sectionFunction], binary.AppendUvarint(nil, uint64(kind))); err != nil {
		return err
	}
	if sections[sectionGlobal], m.globals, err = grown(sections[sectionGlobal], variable, variable, variable); err != nil {
		return err
	}
	m.imports, m.checkFunc = imports, imports+functions
	exports := [][]byte{appendName(nil, exportStop, binary.AppendUvarint([]byte{3}, uint64(m.globals+1)))}
	if start := sections[sectionStart]; start != nil {
		exports = append(exports, appendName(nil, exportStart, append([]byte{0}, start...)))
	}
	if sections[sectionExport], _, err = grown(sections[sectionExport], exports...); err != nil {
		return err
	}
	sections[sectionCode], err = m.functions(sections[sectionCode])
	return err
}

// functions rewrites the code section.
func (m meter) functions(body []byte) ([]byte, error) {
	n, rest, err := cutCount(body)
	out := binary.AppendUvarint(make([]byte, 0, len(body)+len(body)/8), uint64(n)+1)
	var function, metered []byte
	for ; err == nil && n > 0; n-- {
		if function, rest, err = cutBytes(rest); err != nil {
			break
		}
		if len(function) > maxFunctionBytes {
			return nil, fmt.Errorf("%w: a function of %d bytes, at most %d", ErrInvalid, len(function), maxFunctionBytes)
		}
		metered, err = m.function(metered[:0], function)
		out = append(binary.AppendUvarint(out, uint64(len(metered))), metered...)
	}
	checkFunc := slices.Concat([]byte{0}, appendI32(nil, meterPeriod), m.variable(opGlobalSet, 0),
		[]byte{opI32Const, 0, opMemoryGrow, 0, opDrop}, m.variable(opGlobalGet, 1), []byte{opIf, emptyBlock, opUnreachable, opEnd, opEnd})
	return append(binary.AppendUvarint(out, uint64(len(checkFunc))), checkFunc...), err
}

func (m meter) variable(instruction byte, n uint32) []byte {
	return binary.AppendUvarint([]byte{instruction}, uint64(m.globals+n))
}

// take appends code that consumes fuel, and runs the check if none is left.
func (m meter) take(b []byte, cost int) []byte {
	b = appendI32(append(b, m.variable(opGlobalGet, 0)...), cost)
	return m.storeFuel(append(b, opI32Sub))
}

// takeBulk is like take, for an instruction whose size is on top of the stack.
func (m meter) takeBulk(b []byte) []byte {
	b = append(append(b, m.variable(opGlobalSet, 2)...), m.variable(opGlobalGet, 0)...)
	b = append(append(appendI32(b, bulkCost), opI32Sub), m.variable(opGlobalGet, 2)...)
	b = append(b, opI32Const, bulkShift, opI32ShiftR, opI32Sub)
	return append(m.storeFuel(b), m.variable(opGlobalGet, 2)...)
}

// storeFuel appends code that stores the top of the stack as the fuel, and runs the check if it is negative.
func (m meter) storeFuel(b []byte) []byte {
	b = append(b, m.variable(opGlobalSet, 0)...)
	b = append(append(b, m.variable(opGlobalGet, 0)...), opI32Const, 0, opI32LessThan, opIf, emptyBlock, opCall)
	return append(binary.AppendUvarint(b, uint64(m.checkFunc)), opEnd)
}

// function appends a function with its meter to out.
func (m meter) function(out, function []byte) ([]byte, error) {
	code, err := cutLocals(function)
	if err != nil {
		return nil, err
	}
	out = append(out, function[:len(function)-len(code)]...)
	ends, err := m.loops(code)
	if err != nil {
		return nil, err
	}
	if beginsWithLoop(code) {
		ends[0] = len(code) // it pays for the call, too
	} else {
		out = m.take(out, len(code))
	}
	for at, loop := 0, 0; at < len(code); {
		size, _ := instruction(code[at:])
		switch code[at] {
		case opLoop:
			out = m.take(append(out, code[at:at+size]...), ends[loop]-at)
			loop++
		case opBulk:
			if sized(code[at:]) {
				out = m.takeBulk(out)
			}
			out = append(out, code[at:at+size]...)
		case opIndirect, opCall:
			if cost := m.cost(code[at:]); cost > 0 {
				out = m.take(out, cost)
			}
			out = append(out, code[at:at+size]...)
		default:
			out = append(out, code[at:at+size]...)
		}
		at += size
	}
	return out, nil
}

// cost returns the separate fuel cost of the first instruction in code.
func (m meter) cost(code []byte) int {
	operand, _, _ := cutCount(code[1:])
	switch {
	case code[0] == opIndirect:
		return indirectCost
	case code[0] == opCall && operand < m.imports:
		return meterPeriod
	}
	return 0
}

// sized reports whether a bulk instruction's work depends on the size on top of the stack. The others are cheap,
// because tables do not grow.
func sized(code []byte) bool {
	operand, _, _ := cutCount(code[1:])
	switch operand {
	case 0x08, 0x0a, 0x0b, 0x0c, 0x0e, 0x11:
		return true
	}
	return false
}

// loops returns where each loop ends, in the order in which they begin. It refuses variables that are not the module's own.
func (m meter) loops(code []byte) (ends []int, err error) {
	var open []int // for each open block: its loop number, or -1 if it is not a loop
	blocks := 0
	for at := 0; at < len(code); {
		size, err := instruction(code[at:])
		if err != nil {
			return nil, err
		}
		switch code[at] {
		case opBulk:
			blocks++
		case opLoop:
			blocks++
			open = append(open, len(ends))
			ends = append(ends, len(code))
		case opBlock, opIf:
			blocks++
			open = append(open, -1)
		case opEnd:
			if len(open) > 0 {
				if loop := open[len(open)-1]; loop >= 0 {
					ends[loop] = at
				}
				open = open[:len(open)-1]
			}
		case opGlobalGet, opGlobalSet:
			if n, _, err := cutCount(code[at+1:]); err != nil || n >= m.globals {
				return nil, fmt.Errorf("%w: unknown variable %d", ErrInvalid, n)
			}
		}
		at += size
		if blocks > maxBlocks {
			return nil, fmt.Errorf("%w: a function of more than %d blocks", ErrInvalid, maxBlocks)
		}
	}
	return ends, nil
}

// cutLocals returns the instructions of a function: what follows its local variables.
func cutLocals(function []byte) ([]byte, error) {
	n, b, err := cutCount(function)
	for ; err == nil && n > 0; n-- {
		if _, b, err = cutCount(b); err == nil {
			if len(b) == 0 {
				return nil, fmt.Errorf("%w: a variable without a type", ErrInvalid)
			}
			b = b[1:]
		}
	}
	return b, err
}

// beginsWithLoop reports whether code begins with a loop, ignoring leading assignments. Compiled Go functions do.
func beginsWithLoop(code []byte) bool {
	isAssignment := func(b []byte) bool { // global.get and local.set, each with a one-byte index
		readsGlobal := b[0] == opGlobalGet && b[1] < 0x80
		setsLocal := b[2] == opLocalSet && b[3] < 0x80
		return readsGlobal && setsLocal
	}
	for len(code) >= 4 && isAssignment(code) {
		code = code[4:]
	}
	return len(code) > 0 && code[0] == opLoop
}

// appendI32 appends a constant, which is written in signed LEB128.
func appendI32(b []byte, n int) []byte {
	b = append(b, opI32Const)
	for ; n >= 0x40; n >>= 7 {
		b = append(b, byte(n)|0x80)
	}
	return append(b, byte(n))
}
