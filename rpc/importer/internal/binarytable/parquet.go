package binarytable

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
)

// ParquetLines returns each row of a Parquet file as a line of JSON.
func ParquetLines(ctx context.Context, content []byte) (lines []byte, err error) {
	defer explain("Parquet", &err)
	file, err := parquet.OpenFile(bytes.NewReader(content), int64(len(content)), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	if err != nil {
		return nil, err
	}
	size := 0.0
	for _, group := range file.Metadata().RowGroups {
		for _, chunk := range group.Columns {
			size += max(float64(chunk.MetaData.TotalUncompressedSize), float64(chunk.MetaData.NumValues)*bytesPerCell)
		}
	}
	if size > MaxBytes {
		return nil, ErrTooLarge
	}
	var out bytes.Buffer
	for _, group := range file.RowGroups() {
		rows := group.Rows()
		if err := errors.Join(writeRows(ctx, &out, file.Root(), rows), rows.Close()); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), nil
}

func writeRows(ctx context.Context, out *bytes.Buffer, root *parquet.Column, rows parquet.Rows) error {
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	batch := make([]parquet.Row, 1)
	for {
		n, err := rows.ReadRows(batch)
		if errors.Is(err, io.EOF) {
			err = nil
		}
		if err := cmp.Or(err, ctx.Err()); err != nil || n == 0 {
			return err
		}
		a := assembler{pending: map[int][]parquet.Value{}, remaining: MaxBytes - out.Len()}
		for column, values := range batch[0].Range {
			a.pending[column] = values
		}
		row := a.element(root)
		if a.remaining < 0 {
			return ErrTooLarge
		}
		if err := encoder.Encode(row); err != nil {
			return err
		}
	}
}

// An assembler rebuilds the nesting of one row from its definition and repetition levels, and applies the logical types.
type assembler struct {
	// pending has the unread values of each leaf column.
	pending map[int][]parquet.Value
	// remaining is the bytes that the row may still take. A dictionary can repeat a long text many times.
	remaining int
}

// peek returns the unread values of the first leaf of a column.
func (a *assembler) peek(c *parquet.Column) []parquet.Value {
	for !c.Leaf() {
		c = c.Columns()[0]
	}
	return a.pending[c.Index()]
}

// advance drops one value of each leaf of a column.
func (a *assembler) advance(c *parquet.Column) {
	if c.Leaf() {
		a.pending[c.Index()] = a.pending[c.Index()][1:]
	}
	for _, child := range c.Columns() {
		a.advance(child)
	}
}

func (a *assembler) field(c *parquet.Column) any {
	a.remaining -= len(c.Name())
	present := a.peek(c)[0].DefinitionLevel() >= c.MaxDefinitionLevel()
	if !present {
		a.advance(c)
	}
	switch {
	case c.Repeated():
		list := []any{}
		for present && a.remaining >= 0 {
			list = append(list, a.element(c))
			next := a.peek(c)
			present = len(next) > 0 && next[0].RepetitionLevel() == c.MaxRepetitionLevel()
		}
		return list
	case present:
		return a.element(c)
	}
	return nil
}

func (a *assembler) element(c *parquet.Column) any {
	logical := cmp.Or(c.Type().LogicalType(), &format.LogicalType{}).Value
	if c.Leaf() {
		value := a.peek(c)[0]
		a.advance(c)
		a.remaining -= len(value.Bytes()) + bytesPerCell
		return scalar(value, logical)
	}
	children := c.Columns()
	_, isList := logical.(*format.ListType)
	isListEntry := c.Repeated() && len(children) == 1 && c.Name() == "list"
	if isList || isListEntry {
		return a.field(children[0])
	}
	members := map[string]any{}
	if _, isMap := logical.(*format.MapType); isMap {
		entries, _ := a.field(children[0]).([]any)
		for _, entry := range entries {
			pair, _ := entry.(map[string]any)
			members[fmt.Sprint(pair["key"])] = pair["value"]
		}
		return members
	}
	for _, child := range children {
		// A struct has the members of all rows, and those that this row lacks are null.
		if value := a.field(child); value != nil || c.Depth() == 0 {
			members[child.Name()] = value
		}
	}
	return members
}

// localTime is the layout of a timestamp without a zone.
const localTime = "2006-01-02T15:04:05.999999999"

func scalar(v parquet.Value, logical format.LogicalTypeValue) any {
	switch t := logical.(type) {
	case *format.DateType:
		return time.Unix(0, 0).UTC().AddDate(0, 0, int(v.Int32())).Format(time.DateOnly)
	case *format.TimeType:
		return timeOf(v, t.Unit).Format("15:04:05.999999999")
	case *format.TimestampType:
		if t.IsAdjustedToUTC {
			return timeOf(v, t.Unit).Format(time.RFC3339Nano)
		}
		return timeOf(v, t.Unit).Format(localTime)
	case *format.DecimalType:
		return decimal(v, t.Scale)
	case *format.UUIDType:
		return uuid.UUID(v.ByteArray())
	case *format.JsonType:
		return json.RawMessage(v.ByteArray())
	case *format.IntType:
		if !t.IsSigned && v.Kind() == parquet.Int32 {
			return v.Uint32()
		}
		if !t.IsSigned {
			return v.Uint64()
		}
	}
	return physical(v)
}

func physical(v parquet.Value) any {
	switch v.Kind() {
	case parquet.Boolean:
		return v.Boolean()
	case parquet.Int32:
		return v.Int32()
	case parquet.Int64:
		return v.Int64()
	case parquet.Int96: // Spark's timestamp: nanoseconds, and a Julian day
		const julianDayOfEpoch = 2_440_588
		return time.Unix(0, v.Int96().Int64()).UTC().AddDate(0, 0, int(v.Int96()[2])-julianDayOfEpoch).Format(time.RFC3339Nano)
	case parquet.Float:
		return finite(v.Float())
	case parquet.Double:
		return finite(v.Double())
	}
	if utf8.Valid(v.ByteArray()) {
		return string(v.ByteArray())
	}
	return v.ByteArray() // encoded as Base64
}

// finite returns null for NaN, and a string for an infinity.
func finite[T float32 | float64](number T) any {
	switch {
	case math.IsNaN(float64(number)):
		return nil
	case math.IsInf(float64(number), 0):
		return fmt.Sprint(number)
	}
	return number
}

func timeOf(v parquet.Value, unit format.TimeUnit) time.Time {
	switch unit.Value.(type) {
	case *format.MilliSeconds:
		return time.UnixMilli(v.Int64()).UTC()
	case *format.MicroSeconds:
		return time.UnixMicro(v.Int64()).UTC()
	}
	return time.Unix(0, v.Int64()).UTC()
}

func decimal(v parquet.Value, scale int32) json.Number {
	const maxPlainScale = 76 // the digits of Arrow's largest decimal
	digits := new(big.Int)
	switch v.Kind() {
	case parquet.Int32:
		digits.SetInt64(int64(v.Int32()))
	case parquet.Int64:
		digits.SetInt64(v.Int64())
	default:
		digits.SetBytes(v.ByteArray())
		if size := 8 * len(v.ByteArray()); digits.BitLen() == size { // negative, in two's complement
			digits.Sub(digits, new(big.Int).SetBit(new(big.Int), size, 1))
		}
	}
	if scale < 0 || scale > maxPlainScale {
		return json.Number(fmt.Sprintf("%de%d", digits, -scale))
	}
	divisor := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(scale)), nil)
	return json.Number(new(big.Rat).SetFrac(digits, divisor).FloatString(int(scale)))
}
