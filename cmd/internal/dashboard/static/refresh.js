// Keeps the elements marked data-live current, and hides them while the server does not respond.
"use strict";
(() => {
  const interval = Number(document.body.dataset.refresh);
  const timeout = 15000;
  // A page without live content takes only the header's health, from the overview.
  const source = document.getElementById("content") ? location.href : "/";
  let updated = Date.now();

  function hasSelection(element) {
    const selection = getSelection();
    return !selection.isCollapsed && element.contains(selection.anchorNode);
  }

  // Tables and lists of details keep their scroll positions.
  function replaceInPlace(element, fresh) {
    const scrolling = (root) => [root, ...root.querySelectorAll(".table, ul")];
    const positions = scrolling(element).map((e) => [e.scrollLeft, e.scrollTop]);
    const [x, y] = [scrollX, scrollY];
    element.replaceWith(fresh);
    scrolling(fresh).forEach((e, i) => positions[i]?.some(Boolean) && e.scrollTo(...positions[i]));
    if (scrollX !== x || scrollY !== y) {
      scrollTo(x, y);
    }
  }

  function replaceFrom(page) {
    const health = (doc) => doc.getElementById("state").textContent;
    const sameHealth = health(page) === health(document);
    for (const element of document.querySelectorAll("[data-live]")) {
      const fresh = page.getElementById(element.id);
      // Let the user copy a command, unless that would hide a change of health.
      if (!element.isEqualNode(fresh) && !(sameHealth && hasSelection(element))) {
        replaceInPlace(element, fresh);
      }
    }
  }

  async function refresh() {
    try {
      const response = await fetch(source, { signal: AbortSignal.timeout(timeout) });
      if (response.redirected) {
        location.assign("/login?next=" + encodeURIComponent(location.pathname + location.search));
        return;
      }
      if (!response.ok) {
        throw new Error(response.statusText);
      }
      replaceFrom(new DOMParser().parseFromString(await response.text(), "text/html"));
      updated = Date.now();
      document.body.classList.remove("offline");
      document.dispatchEvent(new Event("refreshed"));
    } catch {
      document.body.classList.add("offline");
    }
    setTimeout(refresh, interval);
  }

  // Timers pause in a background tab and while the computer sleeps.
  function hideIfStale() {
    if (Date.now() - updated > interval + timeout) {
      document.body.classList.add("offline");
    }
  }

  document.addEventListener("visibilitychange", hideIfStale);
  setInterval(hideIfStale, 1000);
  setTimeout(refresh, interval);
})();
