package introspect

import (
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file lets the library scan rows that it has buffered, after the driver's rows are closed. pgx
// decodes some destinations itself, so the scan needs the type map of pgx's connection.

// IsStandardDestination reports whether dest points to a scalar, a byte slice, a time or an [sql.Scanner].
// Those are assigned from a [driver.Value], even by pgx, which decodes other destinations itself.
//
// For a standard destination, the caller can use database/sql's conversion, and needs no type map.
func IsStandardDestination(dest any) bool {
	switch dest.(type) {
	case nil, sql.Scanner:
		return true
	case interface{ ScanIndexType() any }, interface{ ScanBytes([]byte) error }:
		// pgx's array and buffer types can be byte slices, which the check below would accept.
		return false
	}

	t := reflect.TypeOf(dest)
	// Follow pointers such as **T to the destination's type. The loop stops at a named pointer type, because one such
	// as "type P *P" would make it endless.
	for t.Kind() == reflect.Pointer && t.Name() == "" {
		t = t.Elem()
		if t.Implements(reflect.TypeFor[sql.Scanner]()) {
			return true
		}
	}

	switch t.Kind() {
	case reflect.Array, reflect.Map:
		return false
	case reflect.Slice:
		return t.Elem().Kind() == reflect.Uint8
	case reflect.Struct:
		return t.ConvertibleTo(reflect.TypeFor[time.Time]())
	default:
		return true
	}
}

// DriverRows returns the driver's rows, which a *sql.Rows holds in its private field rowsi. That field never changes,
// even when the rows are closed.
func DriverRows(rows any) (driver.Rows, error) {
	r := newFieldReader(rows)
	inner := fieldAs[driver.Rows](r, "rowsi")
	return inner, r.err
}

// pgxTypeMap is a *pgtype.Map.
type pgxTypeMap interface {
	Encode(oid uint32, format int16, value any, buf []byte) ([]byte, error)
	Scan(oid uint32, format int16, src []byte, dest any) error
}

// PGXColumn decodes the values of a column with the types that are registered on its connection.
type PGXColumn struct {
	types pgxTypeMap
	oid   uint32
}

// ScansOnlyStandardTypes reports whether rows, which can be wrapped, belong to a driver whose ScanColumn is only a
// faster way to the conversions of database/sql.
func ScansOnlyStandardTypes(rows driver.Rows) bool {
	for i := 0; i < maxConnWrappers && rows != nil; i++ {
		if d := driverDeclaring(TypeOf(rows)); d == mysql || d == modernc {
			return true
		}
		rows = wrappedRows(rows)
	}
	return false
}

// ReadPGXColumn returns the decoder for the columns of rows that have the given database type name. The rows
// can be wrapped or closed. No other code may use their connection during this call or [PGXColumn.Scan].
func ReadPGXColumn(rows driver.Rows, typeName string) (_ PGXColumn, err error) {
	defer recoverAsUnreadable(&err, rows)

	inner := rows
	for i := 0; i < maxConnWrappers && !IsPGX(inner); i++ {
		inner = wrappedRows(inner)
	}

	if !IsPGX(inner) {
		return PGXColumn{}, fmt.Errorf("%T does not belong to pgx", rows)
	}

	r := newFieldReader(inner)
	conn := fieldAs[any](r, "conn")
	if r.err != nil {
		return PGXColumn{}, r.err
	}

	// These lines call conn.Conn().TypeMap(). A missing method panics, which recoverAsUnreadable reports.
	native := callGetter(reflect.ValueOf(conn).MethodByName("Conn"))
	types := callGetter(native.MethodByName("TypeMap"))

	oid, err := pgxOID(types, typeName)
	return PGXColumn{types: types.Interface().(pgxTypeMap), oid: uint32(oid)}, err
}

// pgxOID finds a type in a *pgtype.Map. pgx reports a type's name in upper case, or its OID if it is not registered.
func pgxOID(types reflect.Value, typeName string) (uint64, error) {
	if oid, err := strconv.ParseUint(typeName, 10, 32); err == nil {
		return oid, nil
	}

	var oids []uint64
	typeForName := types.MethodByName("TypeForName")
	results := typeForName.Call([]reflect.Value{reflect.ValueOf(strings.ToLower(typeName))})
	if t := results[0]; !t.IsNil() {
		oids = append(oids, t.Elem().FieldByName("OID").Uint())
	}

	// TypeForName needs the exact name, so it misses a custom type with mixed case. This loop reads the private map of
	// all registered names.
	for name, t := range types.Elem().FieldByName("nameToType").Seq2() {
		if strings.EqualFold(name.String(), typeName) {
			oids = append(oids, t.Elem().FieldByName("OID").Uint())
		}
	}

	// Both searches usually find the same type. Different OIDs mean that several names differ only in letter case,
	// and the upper-case name cannot tell them apart.
	oids = slices.Compact(oids)
	if len(oids) != 1 {
		return 0, fmt.Errorf("pgx has no unique type named %s", typeName)
	}

	return oids[0], nil
}

// wrappedRows returns the first rows in the fields of wrapper, or nil.
//
// Wrappers, such as those of tracing libraries, hide the rows of pgx in such a field.
func wrappedRows(wrapper driver.Rows) driver.Rows {
	for _, field := range structFields(wrapper) {
		if rows, ok := nonNil[driver.Rows](field); ok {
			return rows
		}
	}
	return nil
}

// Scan decodes a value that pgx has returned for the column into dest. The type map scans only PostgreSQL's wire
// formats, so Scan first recovers one. A string, or the bytes of a column other than bytea, already are the text
// format.
func (c PGXColumn) Scan(value driver.Value, dest any) error {
	if v := reflect.ValueOf(dest); v.Kind() == reflect.Pointer && v.IsNil() {
		return errors.New("destination pointer is nil") // the type map would panic
	}

	const (
		textFormat   = 0
		binaryFormat = 1
		byteaOID     = 17
	)

	switch value := value.(type) {
	case nil:
		return c.types.Scan(c.oid, textFormat, nil, dest)
	case string:
		return c.types.Scan(c.oid, textFormat, []byte(value), dest)
	case []byte:
		if c.oid != byteaOID { // JSON or XML
			return c.types.Scan(c.oid, textFormat, value, dest)
		}
	}

	// Any other value is encoded in the binary format. The buffer is not nil, so that an empty value does not become
	// nil, which means NULL.
	encoded, err := c.types.Encode(c.oid, binaryFormat, value, []byte{})
	if err != nil {
		return err
	}

	return c.types.Scan(c.oid, binaryFormat, encoded, dest)
}
