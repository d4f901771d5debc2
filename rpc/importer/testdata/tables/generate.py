"""Writes the files of this directory. Run it there, with openpyxl, XlsxWriter and pyarrow."""

import datetime as dt
from decimal import Decimal

import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import xlsxwriter

AT = dt.datetime(2025, 3, 4, 9, 30, 15)


def write_cases() -> None:
    book = openpyxl.Workbook()
    book.active.title = "Read me"
    book.active.append(["Cases of the support team"])
    sheet = book.create_sheet("Cases")
    sheet.append(["Support cases"])
    sheet.append([])
    sheet.append(["ID", "Input", "Expected Output"])
    for name, value, shown in [
        ("text", ' "東京",\n007', "General"),
        ("date", AT.date(), "mm-dd-yy"),
        ("timestamp", AT, r"[$-407]dd\.mm\.yy h:mm"),
        ("time", AT.time(), "h:mm"),
        ("amount", 1234.567, '#,##0.00 "days"'),
        ("order", 123456789012345, "0"),
        ("fraction", 0.1 + 0.2, "General"),
        ("share", 0.15, "0%"),
        ("postcode", 1067, "00000"),
        ("boolean", True, "General"),
        ("formula", "=1+1", "General"),
    ]:
        sheet.append([None, name, value])
        sheet.cell(sheet.max_row, 3).number_format = shown
    sheet.append(["Total", None, 11])
    for name in ("More", "Old"):
        sheet = book.create_sheet(name)
        sheet.append(["expected_output", "input", "id", "author"])
        sheet.append(["yes", name])
    sheet.sheet_state = "hidden"
    book.create_sheet("Empty")
    book.save("cases.xlsx")


def write_chats() -> None:
    with xlsxwriter.Workbook("chats.xlsx", {"date_1904": True, "default_date_format": "d/m/yy h:mm"}) as book:
        sheet = book.add_worksheet()
        sheet.write_row(0, 0, ["Prompt", "Response", "Created At", "Length"])
        sheet.write_row(1, 0, ["Where?", None, AT, "=LEN(A2)"])
        sheet.write_formula("B2", '="He"&"re"', None, "Here")
    messages = [{"role": "user", "content": "Where?"}, {"role": "assistant", "content": "Here", "name": "bot"}]
    table = pa.table({"messages": [messages], "created_at": [AT]})
    pq.write_table(table, "chats.parquet", use_deprecated_int96_timestamps=True)


def write_types() -> None:
    columns = {
        "input": ["a", "b", "c"],
        "at": pa.array([AT, None, None], pa.timestamp("ms", "UTC")),
        "local": [None, AT, None],
        "day": [AT.date(), None, None],
        "price": [Decimal("-12.50"), Decimal("0.05"), None],
        "count": pa.array([2**64 - 1, 0, None], pa.uint64()),
        "share": pa.array([0.1, float("nan"), None], pa.float32()),
        "lists": [[[1, None], [], None, [-2]], [], None],
        "pairs": pa.array([[("k", ["v", "w"]), ("l", [])], [], None], pa.map_(pa.string(), pa.list_(pa.string()))),
        "nothing": [None] * 3,
    }
    pq.write_table(pa.table(columns), "types.parquet", compression="zstd", row_group_size=2, store_schema=False)
    repeated = pa.DictionaryArray.from_arrays([0] * 200, ["x" * 1_000_000])
    table = pa.table({"input": pa.ListArray.from_arrays([0, 200], repeated)})
    pq.write_table(table, "large.parquet", compression="zstd", write_statistics=False)


write_cases()
write_chats()
write_types()
