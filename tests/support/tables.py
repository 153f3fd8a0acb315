"""The generated tables of the manual, as a reader gets them."""

from flip.cli.manual.pages import table_rows
from flip.cli.manual.tables.markdown import markdown_table


def rows_by_name(table):
    """Return the cells of each row by column, under the name in its first cell."""
    columns, *rows = table_rows(markdown_table(table))
    by_name = {row[0].strip("`"): dict(zip(columns, row, strict=True)) for row in rows}
    assert len(by_name) == len(rows), f"a name occurs twice in the table of {table}"
    return by_name
