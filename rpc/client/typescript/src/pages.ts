// Iteration over the pages of a list.
import { MemoryGraphError } from "./error.js";

export interface Page {
  next_page_token?: string;
  /** The list of namespaces has no tokens. */
  next_offset?: number;
}

/** The fields that a request needs to continue a list. */
interface Cursor {
  page_token?: string;
  offset?: number;
}

/** Reads each page when the loop needs it. An empty page need not be the last. */
export async function* pages(read: (cursor: Cursor) => Promise<Page>): AsyncGenerator<Page, void> {
  let cursor: Cursor | undefined = {};
  while (cursor) {
    const page = await read(cursor);
    const next = cursorAfter(page);
    if (next && next.page_token === cursor.page_token && next.offset === cursor.offset) {
      throw new MemoryGraphError("UNKNOWN", "read the next page: the server returned the position that it was sent");
    }
    cursor = next;
    yield page;
  }
}

function cursorAfter(page: Page): Cursor | undefined {
  if (page.next_page_token) return { page_token: page.next_page_token };
  return page.next_offset ? { offset: page.next_offset } : undefined;
}
